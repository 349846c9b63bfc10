//! An error as the parts of the status show it.

use tim_catalogue::Report;
use tim_status::Reason;

pub(crate) fn reason(report: &Report) -> Reason {
    Reason {
        code: report.cause().code.to_owned(),
        message: report.to_string(),
        observed: report.observed().to_owned(),
    }
}
