//! The formats of stored password hashes: argon2id in PHC format, and two from upstream tim.
//!
//! Upstream's bcrypt hashes are stored unchanged. Upstream 2.0 keeps a 64-bit checksum of an MD5 hash, which
//! is hashed again before it is stored.

use super::{HashError, flags};
use argon2::password_hash::{PasswordHash, Salt};
use argon2::{Algorithm, Argon2, Block, Params, Version};
use base64::Engine as _;
use crc::{CRC_64_XZ, Crc};
use md5::{Digest as _, Md5};
use tim_node_runtime::random;
use zeroize::Zeroizing;

const CHECKSUM: Crc<u64> = Crc::<u64>::new(&CRC_64_XZ);
/// Prefix of the argon2id hash of an upstream 2.0 checksum.
const CHECKSUM_2_0: &str = "$tim-2.0";
/// Memory in KiB and iterations for that hash. They are low because imports are large, and the first login
/// replaces the hash.
const CHECKSUM_COST: (u32, u32) = (1_024, 1);

const SALT_BYTES: usize = 16;
/// Output length of argon2id.
pub(super) const HASH_BYTES: usize = 32;
/// Prefix of every version of bcrypt hash.
const BCRYPT: &str = "$2";
/// bcrypt ignores input beyond this length, so upstream tim cannot have registered a longer one.
const BCRYPT_BYTES_MAX: usize = 72;
/// Highest costs that are verified. The Argon2 limits are those of `accounts.passwords`. One costlier hash
/// could exhaust the node's memory or occupy a worker for hours.
const BCRYPT_COST_MAX: u32 = 16;
const ARGON2_MEMORY_KIB_MAX: u32 = 1 << 20;
const ARGON2_ITERATIONS_MAX: u32 = 100;
/// Labels that Spring Security and Django put before a standard hash.
const FRAMEWORK_LABELS: [&str; 5] = [
    "{bcrypt}",
    "{argon2}",
    "{argon2@SpringSecurity_v5_8}",
    "bcrypt$",
    "argon2",
];
/// Prefix of the hashes that this node computes.
const CURRENT: &str = "$argon2id$v=19$";

/// The hashes that [`is_verifiable`] accepts, for error messages.
pub(crate) const VERIFIABLE: &str = "bcrypt with a cost of at most 16, or Argon2 in PHC format with a salt of 8 to 48 bytes, \
     an output of 10 to 64 bytes, at most 1 GiB of memory and at most 100 iterations";

/// A parsed Argon2 PHC string.
struct Argon2Hash {
    hasher: Argon2<'static>,
    salt: Vec<u8>,
    output: Vec<u8>,
}

impl Argon2Hash {
    fn parse(text: &str) -> Option<Self> {
        let parsed = PasswordHash::new(text).ok()?;
        let algorithm = Algorithm::try_from(parsed.algorithm).ok()?;
        // Strings of Argon2 1.0 have no version field.
        let version = parsed
            .version
            .map_or(Ok(Version::V0x10), Version::try_from)
            .ok()?;
        // The library computes with the lane count before it checks the range.
        let lanes = parsed.params.get_decimal("p")?;
        if lanes > Params::MAX_P_COST {
            return None;
        }
        let params = Params::try_from(&parsed).ok()?;
        let salt = parsed.salt?.decode_b64(&mut [0; Salt::MAX_LENGTH]).ok()?.to_vec();
        let output = parsed.hash?.as_bytes().to_vec();
        let is_affordable =
            params.m_cost() <= ARGON2_MEMORY_KIB_MAX && params.t_cost() <= ARGON2_ITERATIONS_MAX;
        (is_affordable && salt.len() >= argon2::MIN_SALT_LEN).then(|| Self {
            hasher: Argon2::new(algorithm, version, params),
            salt,
            output,
        })
    }
}

fn is_bcrypt(text: &str) -> bool {
    let parts = text.parse::<bcrypt::HashParts>();
    parts.is_ok_and(|parts| (4..=BCRYPT_COST_MAX).contains(&parts.get_cost()))
}

/// Whether a login can verify a hash from another system.
pub(crate) fn is_verifiable(text: &str) -> bool {
    is_bcrypt(text) || Argon2Hash::parse(text).is_some()
}

/// Whether a hash has a form that this cluster stores, so that an export may hold it.
pub(crate) fn is_stored_form(text: &str) -> bool {
    let unlocked = text.strip_prefix(flags::LOCK).unwrap_or(text);
    is_verifiable(unlocked.strip_prefix(CHECKSUM_2_0).unwrap_or(unlocked))
}

/// A hash from an external user database, without surrounding white space or a framework's label.
pub(crate) fn unlabelled(text: &str) -> &str {
    let text = text.trim();
    let stripped = FRAMEWORK_LABELS.iter().find_map(|label| text.strip_prefix(label));
    stripped.unwrap_or(text)
}

/// Whether a hash is replaced with argon2id at the next login.
pub(crate) fn is_outdated(stored: &str) -> bool {
    !stored.starts_with(CURRENT)
}

/// A stored password hash.
#[derive(Debug, Clone)]
pub(crate) struct Stored {
    text: String,
    /// The prefix that upstream tim hashed before the password.
    before: Vec<u8>,
}

impl From<String> for Stored {
    fn from(text: String) -> Self {
        Self {
            text,
            before: Vec::new(),
        }
    }
}

impl Stored {
    /// Wraps a stored hash, and computes the prefix only if the hash may come from upstream tim.
    pub(crate) fn of(text: String, before: impl FnOnce() -> Vec<u8>) -> Self {
        if is_foreign(&text) {
            Self {
                before: before(),
                text,
            }
        } else {
            text.into()
        }
    }
}

/// Whether a hash may come from upstream tim, which hashes a prefix together with the password.
fn is_foreign(stored: &str) -> bool {
    stored.starts_with(BCRYPT) || is_of_2_0(stored)
}

/// Returns whether a hash wraps an upstream 2.0 checksum, which does not include the domain.
pub(crate) fn is_of_2_0(stored: &str) -> bool {
    stored.starts_with(CHECKSUM_2_0)
}

/// Converts an upstream 2.0 checksum to its stored form. Fails if argon2 rejects the parameters.
pub(crate) fn of_2_0(checksum: u64) -> Result<String, HashError> {
    let (memory_kib, passes) = CHECKSUM_COST;
    let params = Params::new(memory_kib, passes, 1, Some(HASH_BYTES)).map_err(|_| HashError::Malformed)?;
    let hashed = hash(&checksum.to_string(), &params, &mut Vec::new())?;
    Ok(format!("{CHECKSUM_2_0}{hashed}"))
}

/// Returns whether `stored` is a result of [`of_2_0`] for this checksum.
pub(crate) fn wraps_2_0(stored: &str, checksum: u64) -> bool {
    let hash = stored.strip_prefix(CHECKSUM_2_0).and_then(Argon2Hash::parse);
    hash.is_some_and(|hash| {
        let output = compute(&hash.hasher, (&checksum.to_string(), &hash.salt), &mut Vec::new());
        output.is_ok_and(|output| output == hash.output)
    })
}

fn compute(
    hasher: &Argon2<'_>,
    (password, salt): (&str, &[u8]),
    memory: &mut Vec<Block>,
) -> Result<Vec<u8>, HashError> {
    let blocks = hasher.params().block_count();
    if memory.len() < blocks {
        memory.resize(blocks, Block::default());
    }
    let mut output = vec![0; hasher.params().output_len().unwrap_or(HASH_BYTES)];
    hasher
        .hash_password_into_with_memory(password.as_bytes(), salt, &mut output, &mut memory[..blocks])
        .map_err(|_| HashError::Malformed)?;
    Ok(output)
}

/// Hashes a new password into its stored form.
pub(super) fn hash(password: &str, params: &Params, memory: &mut Vec<Block>) -> Result<String, HashError> {
    let salt: [u8; SALT_BYTES] = random::bytes();
    let hasher = Argon2::new(Algorithm::Argon2id, Version::V0x13, params.clone());
    let output = compute(&hasher, (password, &salt), memory)?;
    let text = |bytes: &[u8]| base64::engine::general_purpose::STANDARD_NO_PAD.encode(bytes);
    // The PHC string format, which argon2's own tools read.
    Ok(format!(
        "{CURRENT}m={},t={},p={}${}${}",
        params.m_cost(),
        params.t_cost(),
        params.p_cost(),
        text(&salt),
        text(&output)
    ))
}

/// Returns whether a password matches a stored hash. Without a hash it takes as long and returns `false`.
pub(super) fn verify(
    password: &str,
    stored: Option<&Stored>,
    params: &Params,
    memory: &mut Vec<Block>,
) -> Result<bool, HashError> {
    if let Some(foreign) = stored.filter(|stored| is_foreign(&stored.text)) {
        let Some(ours) = foreign.text.strip_prefix(CHECKSUM_2_0) else {
            return verify_bcrypt(password, foreign);
        };
        let checksum = checksum_of_2_0(&foreign.before, password);
        let ours = Stored::from(ours.to_owned());
        return verify(&checksum.to_string(), Some(&ours), params, memory);
    }
    // External users have no hash.
    let Some(stored) = stored
        .map(|stored| stored.text.as_str())
        .filter(|text| !flags::is_disabled(text))
    else {
        hash(password, params, memory)?;
        return Ok(false);
    };
    // Uses the stored parameters, because the configured ones may have changed since.
    let stored = Argon2Hash::parse(stored).ok_or(HashError::Malformed)?;
    let output = compute(&stored.hasher, (password, &stored.salt), memory)?;
    Ok(aws_lc_rs::constant_time::verify_slices_are_equal(&output, &stored.output).is_ok())
}

/// Computes a password's checksum as upstream 2.0 does.
fn checksum_of_2_0(before: &[u8], password: &str) -> u64 {
    let hashed = Md5::new().chain_update(before).chain_update(password);
    CHECKSUM.checksum(&hashed.finalize())
}

/// Tries upstream tim's form, with its prefix, and then standard bcrypt. An imported hash does not show which
/// it is.
fn verify_bcrypt(password: &str, stored: &Stored) -> Result<bool, HashError> {
    let matches = |input: &[u8]| bcrypt::verify(input, &stored.text).map_err(|_| HashError::Malformed);
    let prefixed = Zeroizing::new([stored.before.as_slice(), password.as_bytes()].concat());
    if !stored.before.is_empty() && prefixed.len() <= BCRYPT_BYTES_MAX && matches(&prefixed)? {
        return Ok(true);
    }
    matches(password.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upstream_2_0_checksum_is_verified() {
        // Computed independently for the ID 0x0123456789abcdef, the default salt and the password "secret".
        const CHECKSUM: u64 = 9_828_832_962_687_143_816;
        let mut before = 0x0123_4567_89ab_cdef_u64.to_be_bytes().to_vec();
        before.extend_from_slice(tim_wire::account_id::DEFAULT_SALT);
        let stored = of_2_0(CHECKSUM).unwrap();
        assert!(is_foreign(&stored) && !stored.contains("98288"));
        let stored = Stored::of(stored, || before);
        let params = Params::new(64, 1, 1, Some(HASH_BYTES)).unwrap();
        let fits = |password| verify(password, Some(&stored), &params, &mut Vec::new()).unwrap();
        assert!(fits("secret") && !fits("Secret") && !fits(""));
    }
}
