//! Bodies of the HTTP admin API of tim 2.0. The first byte chooses between a form and JSON, and then every
//! name is read as every field type. A form and the equivalent JSON must give the same fields.

use tim_wire::http_call::HttpCall;

const FORM: &str = "application/x-www-form-urlencoded";
const NAMES: [&str; 6] = ["node", "nodes", "time", "message", "userbean", "roombean"];

pub(super) fn check(bytes: &[u8]) {
    let Some((kind, body)) = bytes.split_first() else {
        return;
    };
    let content_type = match kind % 2 {
        0 => "application/json",
        _ => FORM,
    };
    let Ok(call) = HttpCall::read(body, content_type) else {
        return;
    };
    for name in NAMES {
        let text = call.optional_text(name);
        if let Ok(Some(text)) = &text {
            let form = serde_urlencoded::to_string([(name, text)]).expect("a pair");
            let again = HttpCall::read(form.as_bytes(), FORM).expect("a form");
            assert_eq!(
                again.text(name).ok(),
                Some(text.clone()).filter(|text| !text.is_empty())
            );
            assert_eq!(again.number(name), call.number(name));
            assert_eq!(again.accounts(name), call.accounts(name));
        }
        let _ = (call.message(name), call.profile(name), call.room(name));
    }
}
