//! Advice about the node's configuration.

use serde::Serialize;
use tim_config::NodeConfig;
use tim_proto::control::v1 as api;

#[derive(Debug, Clone, Serialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Security {
    /// The setting that shows that the node serves other networks, if there is one.
    exposed_by: Option<&'static str>,
    /// Listed in any case, because only the spec knows of a load balancer or a route.
    advice: Vec<Advice>,
}

#[derive(Debug, Clone, Serialize, PartialEq)]
struct Advice {
    code: &'static str,
    detail: String,
    remedy: &'static str,
}

impl Security {
    pub(super) fn of(config: &NodeConfig) -> Self {
        let advice = config.advice().into_iter().map(|advice| Advice {
            code: advice.cause.code,
            detail: advice.detail,
            remedy: advice.remedy,
        });
        Self {
            exposed_by: config.exposed_by(),
            advice: advice.collect(),
        }
    }

    pub(crate) fn reply(&self) -> api::SecurityStatus {
        let advice = self.advice.iter().map(|advice| api::Advice {
            code: advice.code.to_owned(),
            detail: advice.detail.clone(),
            remedy: advice.remedy.to_owned(),
        });
        api::SecurityStatus {
            exposed_by: self.exposed_by.unwrap_or_default().to_owned(),
            advice: advice.collect(),
        }
    }
}
