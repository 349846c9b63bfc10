//! The address of an account, a device or a room.

use std::collections::BTreeMap;

use crate::wire_struct::wire_struct;

wire_struct! {
    /// The address of an account, device or room. A target needs only `node`. For a sender, the server fills
    /// in the rest.
    #[derive(Debug)]
    pub struct Tid {
        /// Account id, or room id.
        required 1 "node" node: String,
        /// Namespace of the login.
        optional 2 "domain" domain: String,
        /// A free-form description of the device.
        optional 3 "resource" resource: String,
        /// Class of the device.
        optional 4 "termtyp" termtyp: i8,
        /// For applications.
        optional 5 "extend" extend: BTreeMap<String, String>,
    }
}

impl Tid {
    /// Creates an address with only an account or room ID.
    #[must_use]
    pub fn of(node: impl Into<String>) -> Self {
        Self {
            node: node.into(),
            ..Self::default()
        }
    }
}
