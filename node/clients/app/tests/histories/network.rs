//! A device's network: one proxy per node, all on one link.

use std::time::Duration;

pub(crate) use tim_test_support::proxy::Mode;
use tim_test_support::proxy::{ANY_PORT, Link, Proxy};

pub(crate) struct Network {
    link: Link,
    pub(crate) server: String,
    _proxies: Vec<Proxy>,
}

impl Network {
    pub(crate) fn start(ports: &[u16], latency: Duration) -> Self {
        let link = Link::mobile();
        link.set(Mode::Open(latency));
        let spawn = |port: &u16| Proxy::spawn(ANY_PORT, link.clone(), vec![*port]).unwrap();
        let proxies = Vec::from_iter(ports.iter().map(spawn));
        let urls = proxies
            .iter()
            .map(|proxy| format!("ws://127.0.0.1:{}", proxy.port()));
        Self {
            link,
            server: Vec::from_iter(urls).join(","),
            _proxies: proxies,
        }
    }
}

impl std::ops::Deref for Network {
    type Target = Link;

    fn deref(&self) -> &Link {
        &self.link
    }
}
