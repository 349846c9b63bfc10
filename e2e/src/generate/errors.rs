//! `docs/reference/errors.md` from the catalogue of causes.

use super::{cell, page_head};
use std::fmt::Write as _;
use tim_catalogue::{Cause, Class, Severity, all, wire};

pub(super) fn render() -> String {
    let mut page = page_head(
        "Error codes",
        "Each code identifies one cause. The same code appears in terminal output, Kubernetes \
         conditions and Events, logs, HTTP problem responses and replies to clients. `tim explain \
         CODE` prints the same text offline. A *transient* error is retried and clears once its \
         cause is gone. An error that *needs action* persists until you fix it.",
    );
    let mut class: Option<Class> = None;
    for cause in all() {
        if class != Some(cause.class()) {
            class = Some(cause.class());
            let _ = writeln!(page, "## {}: {}\n", cause.class().letter(), cause.class().title());
        }
        write_cause(&mut page, cause);
    }
    write_wire_codes(&mut page);
    page
}

fn write_cause(page: &mut String, cause: &Cause) {
    let severity = match cause.severity {
        Severity::Retried => "transient",
        Severity::Stays => "needs action",
    };
    let _ = writeln!(page, "### {} · {}\n", cause.code, cause.reason);
    let _ = writeln!(page, "{} {} {}\n", cause.what, cause.why, cause.meaning);
    let _ = writeln!(
        page,
        "Try: {}. · {severity} · `error.type` = `{}`\n",
        cause.remedy, cause.name
    );
}

fn write_wire_codes(page: &mut String) {
    page.push_str("## Wire protocol codes\n\n");
    page.push_str("Clients receive these codes in `TimAck.error.code`. If one of the codes above applies, `info` starts with it.\n\n");
    page.push_str("| code | name | meaning |\n|---|---|---|\n");
    for code in wire::ALL {
        let _ = writeln!(page, "| {} | {} | {} |", code.code, code.name, cell(code.meaning));
    }
}
