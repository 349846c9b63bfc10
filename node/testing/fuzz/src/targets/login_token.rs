//! Login tokens: whatever form is accepted, all forms name the same token.

use tim_wire::{LoginToken, Token};

pub(super) fn check(bytes: &[u8]) {
    let text = &*String::from_utf8_lossy(bytes);
    let Some(token) = Token::Text(text.to_owned()).login_token() else {
        return;
    };
    assert_eq!(LoginToken::from_number(token.number()), Some(token));
    assert_eq!(LoginToken::from_text(&token.text()), Some(token));
}
