//! Accounts as upstream tim stores them.

use super::raw::DOMAIN;
use crc::{CRC_64_XZ, Crc};
use md5::{Digest as _, Md5};
use tim_wire::IdScheme;
use tim_wire::account_id::DEFAULT_SALT;

/// Returns the ID of a name in the tests' domain, and its password hash: bcrypt over the ID's bytes, the
/// salt, the domain and the password.
pub fn account(name: &str, password: &str) -> (String, String) {
    let ids = IdScheme::default();
    let id = ids.account_id(name, DOMAIN);
    let salt = "#@*=+-<>?:|$&()%$#{]aQkLIPM79643028U'TRKF_}";
    let number = ids.number_of(&id).unwrap().to_be_bytes();
    let hashed = [
        &number[..],
        salt.as_bytes(),
        DOMAIN.as_bytes(),
        password.as_bytes(),
    ]
    .concat();
    (id, bcrypt::hash(hashed, 4).unwrap())
}

/// As [`account`], for tim 2.0, whose hash is a checksum over an MD5 digest without the domain.
pub fn account_of_2_0(name: &str, password: &str) -> (String, i64) {
    let ids = IdScheme::default();
    let id = ids.account_id(name, DOMAIN);
    let number = ids.number_of(&id).unwrap().to_be_bytes();
    let hashed = Md5::new()
        .chain_update(number)
        .chain_update(DEFAULT_SALT)
        .chain_update(password)
        .finalize();
    (id, Crc::<u64>::new(&CRC_64_XZ).checksum(&hashed).cast_signed())
}
