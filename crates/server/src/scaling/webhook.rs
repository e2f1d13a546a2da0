//! An actuator that posts each order to a URL, as JSON.

use super::{describe, send};
use crate::step_client::StepClient;
use cluster::scaling::{Actuator, Member, Order};
use saga::http::{Endpoint, Request};
use types::env::BoxFuture;

/// See the module. A status of 2xx says that the order is taken. Errors show the URL's host only: its path may be a secret.
pub struct Webhook {
    url: String,
    client: StepClient,
}

impl Webhook {
    pub fn new(url: &str) -> Webhook {
        Webhook {
            url: url.to_owned(),
            client: StepClient::default(),
        }
    }

    fn post(&self, order: &Order, leaving: Option<&Member>) -> BoxFuture<Result<(), String>> {
        let request = Request {
            endpoint: Endpoint {
                url: self.url.clone(),
                method: "POST",
                headers: Vec::new(),
            },
            idempotency_key: format!("scaling-{}", order.decision),
            body: Some(describe(order, leaving).to_string()),
        };
        let client = self.client.clone();
        Box::pin(async move { send(&client, request).await.map(drop) })
    }
}

impl Actuator for Webhook {
    fn add(&self, order: Order) -> BoxFuture<Result<(), String>> {
        self.post(&order, None)
    }

    fn remove(&self, order: Order, node: Member) -> BoxFuture<Result<(), String>> {
        self.post(&order, Some(&node))
    }
}
