//! Every connection goes to a loopback server that the test started. The configuration comes from
//! [`PushReceiver::config`], which replaces all default URLs and hosts.

mod connections;
mod independent;
mod requests;
mod responses;
mod setup;

use crate::{Outcome, Providers};
use rcgen::CertifiedKey;
use tim_test_support::push::{Push, PushReceiver};

struct Fixture {
    receiver: PushReceiver,
    config: tim_config::Push,
    /// For `127.0.0.1` and `push.test`, and the only one that the clients trust. Saved as `tls.crt` and
    /// `tls.key`.
    certificate: CertifiedKey<rcgen::KeyPair>,
}

impl Fixture {
    async fn start() -> Self {
        let receiver = PushReceiver::start().await.unwrap();
        let mut config = toml::from_str::<tim_config::NodeConfig>(&receiver.config())
            .unwrap()
            .push;
        let names = ["127.0.0.1", "push.test"].map(str::to_owned);
        let certificate = rcgen::generate_simple_self_signed(names).unwrap();
        config.ca_file = receiver.file("tls.crt");
        std::fs::write(&config.ca_file, certificate.cert.pem()).unwrap();
        std::fs::write(receiver.file("tls.key"), certificate.signing_key.serialize_pem()).unwrap();
        Self {
            receiver,
            config,
            certificate,
        }
    }

    fn providers(&self) -> Providers {
        Providers::new(&self.config).unwrap()
    }

    /// Returns the address of `device`, a hexadecimal word.
    fn address(&self, provider: &str, device: &str) -> String {
        match provider {
            "web" => self.receiver.endpoint(device),
            _ => device.to_owned(),
        }
    }

    /// Sends a notification that must be accepted, and returns it as received.
    async fn deliver(&self, providers: &Providers, provider: &str, device: &str) -> Push {
        let address = self.address(provider, device);
        assert_eq!(providers.send(provider, &address, 0, 0).await, Outcome::Sent);
        self.receiver.try_next().unwrap()
    }
}

fn header<'a>(push: &'a Push, name: &str) -> &'a str {
    push.headers[name].to_str().unwrap()
}
