//! The addresses of a rule.

use super::lines::{Field, single};
use if_addrs::IfAddr;
use ipnet::IpNet;
use std::io;
use std::net::IpAddr;

pub enum Hosts {
    All,
    SameHost,
    SameNet,
    Network(IpNet),
    /// Looked up for each client.
    Named(String),
}

impl Hosts {
    /// Takes one field, or two if the second is a mask.
    pub fn parse(fields: &mut &[Field]) -> Result<Hosts, String> {
        let word = single(fields, "IP address specification")?;
        let text = word.text.as_str();
        match (word.unquoted(), text.parse::<IpAddr>()) {
            (Some("all"), _) => Ok(Hosts::All),
            (Some("samehost"), _) => Ok(Hosts::SameHost),
            (Some("samenet"), _) => Ok(Hosts::SameNet),
            (_, Ok(ip)) => {
                let mask = &single(fields, "netmask specification")?.text;
                let parsed = mask.parse::<IpAddr>().ok();
                let parsed = parsed.filter(|mask| mask.is_ipv4() == ip.is_ipv4());
                let network = parsed.and_then(|mask| IpNet::with_netmask(ip, mask).ok());
                Hosts::network(network.ok_or_else(|| format!("invalid IP mask \"{mask}\""))?)
            }
            _ if text.starts_with('.') => Err(format!(
                "the suffix of a host name (\"{text}\") is not supported: write a network"
            )),
            _ => match text.split_once('/') {
                None => Ok(Hosts::Named(text.to_owned())),
                Some((ip, bits)) => {
                    // `0/0` is common. Other short forms do not mean what they seem to: `10.1` is 10.0.0.1.
                    let ip = if ip == "0" { "0.0.0.0" } else { ip };
                    let parts = ip.parse().ok().zip(bits.parse().ok());
                    let network = parts.and_then(|(ip, bits)| IpNet::new(ip, bits).ok());
                    Hosts::network(network.ok_or_else(|| format!("invalid network \"{text}\""))?)
                }
            },
        }
    }

    fn network(network: IpNet) -> Result<Hosts, String> {
        // No client would ever be in it.
        match network.addr() == network.addr().to_canonical() {
            true => Ok(Hosts::Network(network)),
            false => Err(format!("write \"{network}\" as an IPv4 network")),
        }
    }

    /// An error: it is not known.
    pub async fn contains(&self, ip: IpAddr) -> io::Result<bool> {
        // A socket for both families shows IPv4 clients within IPv6.
        let ip = ip.to_canonical();
        Ok(match self {
            Hosts::All => true,
            Hosts::SameHost => own_networks()?.any(|own| own.addr() == ip),
            Hosts::SameNet => own_networks()?.any(|own| own.contains(&ip)),
            Hosts::Network(network) => network.contains(&ip),
            Hosts::Named(name) => {
                let mut found = tokio::net::lookup_host((name.as_str(), 0)).await?;
                found.any(|address| address.ip().to_canonical() == ip)
            }
        })
    }

    /// The address, and the mask of a network.
    pub fn texts(&self) -> (String, Option<String>) {
        match self {
            Hosts::All => ("all".to_owned(), None),
            Hosts::SameHost => ("samehost".to_owned(), None),
            Hosts::SameNet => ("samenet".to_owned(), None),
            Hosts::Network(it) => (it.addr().to_string(), Some(it.netmask().to_string())),
            Hosts::Named(name) => (name.clone(), None),
        }
    }
}

fn own_networks() -> io::Result<impl Iterator<Item = IpNet>> {
    let interfaces = if_addrs::get_if_addrs()?.into_iter();
    Ok(interfaces.filter_map(|interface| match interface.addr {
        IfAddr::V4(own) => IpNet::new(own.ip.into(), own.prefixlen).ok(),
        IfAddr::V6(own) => IpNet::new(own.ip.into(), own.prefixlen).ok(),
    }))
}
