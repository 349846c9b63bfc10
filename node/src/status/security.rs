//! Advice about the node's configuration.

use tim_config::NodeConfig;
use tim_status::{Advice, Security};

pub(super) fn advice(config: &NodeConfig) -> Security {
    let advice = config.advice().into_iter().map(|advice| Advice {
        code: advice.cause.code.to_owned(),
        detail: advice.detail,
        remedy: advice.remedy.to_owned(),
    });
    Security {
        exposed_by: config.exposed_by().map(str::to_owned),
        advice: advice.collect(),
    }
}
