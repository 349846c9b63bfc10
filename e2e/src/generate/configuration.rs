//! `docs/reference/configuration.md` from the node's configuration tree.

use super::{cell, page_head};
use std::fmt::Write as _;
use tim_config::reference::sections;

pub(super) fn render() -> String {
    let mut page = page_head(
        "Node configuration",
        "A node applies its defaults, then those of \
         [`security.profile`](../how-to/secure.md#turn-on-the-public-profile), then each `--config` TOML file in order, then `TIM_<SECTION>__<KEY>` \
         environment variables such as `TIM_STORAGE__CONNECTIONS_MAX=4`. Later sources override earlier ones. In a \
         TimCluster, set keys under `spec.config.inline`, or as TOML in the Secrets listed in \
         `spec.config.secretRefs`.\n\nA variable is read as the type of its key: text needs no quotes, lists are \
         separated by commas, and booleans may be `true`, `yes`, `on`, `1` or their opposites. Files may be UTF-8 or \
         UTF-16.\n\nAn unknown key fails with `TIM-C101` and a suggested correction. An alias \
         works wherever its key does, but a single source cannot set both. `tim-node --dump-config` prints the \
         effective configuration with secrets redacted, using the alias for keys that have one.",
    );
    for section in sections() {
        let _ = writeln!(page, "## `[{}]`\n\n{}\n", section.name, section.description);
        page.push_str("| key | type | default | description |\n|---|---|---|---|\n");
        for key in section.keys {
            let default = if key.path == "accounts.salt" {
                String::from("same as upstream tim")
            } else {
                format!("`{}`", key.default)
            };
            let _ = writeln!(
                page,
                "| `{}` | {} | {} | {} |",
                key.path,
                key.kind,
                cell(&default),
                cell(&key.description)
            );
        }
        page.push('\n');
    }
    page
}
