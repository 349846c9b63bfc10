//! Cursors of a tenant's export. They are unsigned JSON in base64, so the input is also read as that JSON.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use tim_node_service::export::Cursor;

use super::mutation::bounded;

pub(super) fn check(input: &[u8]) {
    for text in [
        String::from_utf8_lossy(input).into_owned(),
        BASE64_URL_SAFE_NO_PAD.encode(input),
    ] {
        let Some(cursor) = bounded(text.len(), || Cursor::decode(&text)) else {
            continue;
        };
        assert_eq!(Cursor::decode(&cursor.encode()), Some(cursor));
        assert_eq!(cursor.behind(Some(cursor.after())).after(), cursor.after());
        // An export ends after people, bots and rooms.
        let ended = cursor.behind(None).behind(None).behind(None);
        assert_eq!(Cursor::decode(&ended.encode()), None);
    }
}
