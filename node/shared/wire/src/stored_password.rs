//! The stored forms of a password: this project's, and those of upstream tim, from which accounts are
//! imported.

/// Length of a bcrypt hash: `$2b$10$` and 53 characters of salt and hash.
const BCRYPT_CHARACTERS: usize = 60;
/// Highest accepted bcrypt cost. Each step doubles the cost of a login.
const BCRYPT_COST_MAX: u32 = 14;
/// Only one 64-bit checksum in a million has fewer digits, so a shorter number is more likely a plain
/// password passed by mistake.
const CHECKSUM_DIGITS_MIN: usize = 13;

/// The forms of a stored password.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoredPassword {
    /// Starts like a PHC string of argon2id, argon2i or argon2d. The rest is not validated.
    Argon2id,
    /// The hash of upstream tim since 2.1.
    Bcrypt,
    /// The 64-bit checksum that upstream tim 2.0 stores instead of a hash.
    Checksum(u64),
}

/// The text is not a supported hash. The error omits it, because it may be the password itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "unsupported password hash; expected Argon2 in PHC format, bcrypt with a cost of at most {BCRYPT_COST_MAX}, or a tim 2.0 numeric hash"
)]
pub struct UnknownForm;

impl StoredPassword {
    /// Detects the form of a stored password.
    ///
    /// # Errors
    /// The text has none of the supported forms.
    pub fn of(text: &str) -> Result<Self, UnknownForm> {
        if ["$argon2id$", "$argon2i$", "$argon2d$"]
            .iter()
            .any(|start| text.starts_with(start))
        {
            return Ok(Self::Argon2id);
        }
        if is_bcrypt(text) {
            return Ok(Self::Bcrypt);
        }
        checksum(text).map(Self::Checksum).ok_or(UnknownForm)
    }
}

fn is_bcrypt(text: &str) -> bool {
    let cost = text.get(4..6).and_then(|cost| cost.parse::<u32>().ok());
    let is_cheap = cost.is_some_and(|cost| cost <= BCRYPT_COST_MAX);
    text.starts_with("$2") && text.len() == BCRYPT_CHARACTERS && text.is_ascii() && is_cheap
}

/// Parses a checksum. Some databases export it as a signed number.
fn checksum(text: &str) -> Option<u64> {
    if text.trim_start_matches('-').len() < CHECKSUM_DIGITS_MIN {
        return None;
    }
    let unsigned = text.parse().ok();
    unsigned.or_else(|| text.parse().ok().map(i64::cast_unsigned))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_a_checksum_unless_it_may_be_a_password() {
        let form = StoredPassword::Checksum(9_828_832_962_687_143_816);
        assert_eq!(StoredPassword::of("9828832962687143816"), Ok(form));
        assert_eq!(StoredPassword::of("-8617911111022407800"), Ok(form));
        for other in [
            "",
            "-",
            "123456",
            "015112345678",
            "98288329626871438160",
            "secret secret secret",
        ] {
            assert_eq!(StoredPassword::of(other), Err(UnknownForm), "{other}");
        }
    }

    #[test]
    fn a_hash_is_known_by_its_form() {
        let bcrypt = format!("$2b$04${}", "x".repeat(53));
        assert_eq!(StoredPassword::of(&bcrypt), Ok(StoredPassword::Bcrypt));
        let argon2id = "$argon2id$v=19$m=64,t=1,p=1$c2FsdHNhbHQ$aGFzaGhhc2hoYXNoaGFzaA";
        assert_eq!(StoredPassword::of(argon2id), Ok(StoredPassword::Argon2id));
        for other in [
            "secret",
            "$2b$10$short",
            "$1$md5$abc",
            &bcrypt.replace("$04$", "$31$"),
        ] {
            assert_eq!(StoredPassword::of(other), Err(UnknownForm), "{other}");
        }
    }
}
