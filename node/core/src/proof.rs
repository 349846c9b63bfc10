//! The kinds of proof with which a caller gets access to an account.

use serde::{Deserialize, Serialize};

/// Declares the enum together with the list of its variants, so that the list cannot lack one.
macro_rules! proofs {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// What a caller has authenticated with. It is stored with postcard, so variants are only appended.
        ///
        /// Each kind is a column of the table of withdrawals in `docs/design/sign-on.md`. Match it without a
        /// wildcard, so that a new kind does not compile until every rule covers it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Proof {
            $($(#[$doc])* $name,)*
        }

        impl Proof {
            /// Every kind.
            pub const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

proofs! {
    /// The account's name and password.
    Password,
    /// A device credential that a session with the password has requested.
    Credential,
    /// A token that the cluster has issued for one session.
    LoginToken,
    /// A JSON Web Token of an external issuer.
    Jwt,
    /// A device credential that an OpenID Connect provider keeps confirming.
    SignOn,
    /// A bot's credential.
    Bot,
    /// A token for an address, which a session of its owner has requested.
    Address,
    /// The credential of an address's device at its standby.
    Standby,
    /// An administrator's sign-on to the console.
    Console,
}

impl Proof {
    /// Returns whether it is a credential that is stored with its device, and ends with that device.
    #[must_use]
    pub fn is_stored_with_device(self) -> bool {
        match self {
            Self::Credential | Self::SignOn | Self::Bot | Self::Console => true,
            Self::Password | Self::LoginToken | Self::Jwt | Self::Address | Self::Standby => false,
        }
    }
}
