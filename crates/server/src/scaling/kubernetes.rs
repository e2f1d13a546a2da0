//! An actuator that sets the replicas of a StatefulSet, through its subresource `scale`.
//!
//! Kubernetes removes the pods of the highest ordinals, so only that node may go, and it is decommissioned first. A node's
//! ordinal is read from the address that it advertises, which is its pod's name: `phantomdb-3.phantomdb:5451`.

use super::send;
use crate::step_client::StepClient;
use cluster::scaling::{Actuator, Member, Order};
use membership::discovery::host_port;
use saga::http::{Endpoint, Request};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use types::StoreId;
use types::env::BoxFuture;

/// Where a pod finds `token`, `namespace` and `ca.crt`.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// See the module.
#[derive(Clone)]
pub struct Kubernetes {
    name: String,
    /// Of the subresource.
    url: String,
    /// Read for each request: the kubelet renews it.
    token: PathBuf,
    client: StepClient,
}

impl Kubernetes {
    /// For the StatefulSet of this name in the pod's own namespace.
    pub fn in_pod(name: &str) -> Result<Kubernetes, String> {
        let variable = |name| std::env::var(name).ok();
        let host = variable("KUBERNETES_SERVICE_HOST");
        let port = variable("KUBERNETES_SERVICE_PORT").and_then(|port| port.parse().ok());
        let (host, port) = host
            .zip(port)
            .ok_or("this node runs in no pod of Kubernetes")?;
        let server = format!("https://{}", host_port(&host, port));
        Kubernetes::new(&server, Path::new(SERVICE_ACCOUNT), name)
    }

    /// `server`: the API's URL, without a path. `account`: a folder like a pod's own.
    pub fn new(server: &str, account: &Path, name: &str) -> Result<Kubernetes, String> {
        let namespace = read(&account.join("namespace"))?;
        let authority = read(&account.join("ca.crt"))?;
        Ok(Kubernetes {
            name: name.to_owned(),
            url: format!("{server}/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}/scale"),
            token: account.join("token"),
            client: StepClient::trusting(&authority).map_err(|error| format!("ca.crt: {error}"))?,
        })
    }

    fn ordinal(&self, member: &Member) -> Option<u64> {
        let pod = member.address.split(['.', ':']).next()?;
        pod.strip_prefix(&self.name)?
            .strip_prefix('-')?
            .parse()
            .ok()
    }

    /// Reads the replicas, or sets them.
    async fn replicas(&self, order: &Order, set: Option<u64>) -> Result<u64, String> {
        let token = format!("Bearer {}", read(&self.token)?);
        let mut headers = vec![("authorization".to_owned(), token)];
        let patch = "application/merge-patch+json";
        headers.extend(set.map(|_| ("content-type".to_owned(), patch.to_owned())));
        let request = Request {
            endpoint: Endpoint {
                url: self.url.clone(),
                method: if set.is_some() { "PATCH" } else { "GET" },
                headers,
            },
            idempotency_key: format!("scaling-{}", order.decision),
            body: set.map(|replicas| json!({"spec": {"replicas": replicas}}).to_string()),
        };
        let answer = send(&self.client, request).await?;
        match serde_json::from_slice::<Value>(&answer) {
            // A count of 0 is left out.
            Ok(scale) if scale["kind"] == "Scale" => {
                Ok(scale["spec"]["replicas"].as_u64().unwrap_or(0))
            }
            _ => Err("the answer of Kubernetes is not a Scale".to_owned()),
        }
    }
}

impl Actuator for Kubernetes {
    fn removable(&self, members: &[Member]) -> Vec<StoreId> {
        let pods = members
            .iter()
            .filter_map(|it| Some((self.ordinal(it)?, it.id)));
        pods.max().map(|(_, id)| id).into_iter().collect()
    }

    fn add(&self, order: Order) -> BoxFuture<Result<(), String>> {
        let this = self.clone();
        Box::pin(async move {
            // To lower the count would end nodes that hold data.
            if this.replicas(&order, None).await? < order.nodes as u64 {
                this.replicas(&order, Some(order.nodes as u64)).await?;
            }
            Ok(())
        })
    }

    fn remove(&self, order: Order, node: Member) -> BoxFuture<Result<(), String>> {
        let this = self.clone();
        Box::pin(async move {
            let ordinal = this.ordinal(&node);
            let ordinal = ordinal.ok_or_else(|| format!("it is no pod of {}", this.name))?;
            let mut members = order.members.iter();
            if let Some(higher) = members.find(|it| this.ordinal(it) >= Some(ordinal)) {
                return Err(format!("the pod of node {} would end, too", higher.id));
            }
            match this.replicas(&order, None).await? {
                replicas if replicas <= ordinal => Ok(()),
                _ => this.replicas(&order, Some(ordinal)).await.map(drop),
            }
        })
    }
}

fn read(path: &Path) -> Result<String, String> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(text.trim().to_owned()),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}
