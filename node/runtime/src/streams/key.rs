//! The key under which a relay holds a virtual room. It includes the tenant, so the ID names no room in any
//! other.

use sha2::{Digest as _, Sha256};
use tim_core::id::VirtualRoomId;
use tim_core::tenant::{KEY_SEPARATOR, Tenant};

/// Returns the key of a tenant's virtual room. In the default tenant it is the ID.
pub fn room_key(tenant: &Tenant, room: VirtualRoomId) -> VirtualRoomId {
    let room = room_id(room);
    if tenant.as_str().is_empty() {
        return room;
    }
    let digest = Sha256::digest(tenant.as_str().as_bytes());
    let suffix = u128::from_be_bytes(std::array::from_fn(|index| digest[index]));
    // An ID that leaves no space for the suffix is longer than any that a room is given.
    VirtualRoomId::new(format!("{room}{KEY_SEPARATOR}{suffix:032x}")).unwrap_or(room)
}

/// Returns the ID by which clients know the room with this key.
pub(super) fn room_id(key: VirtualRoomId) -> VirtualRoomId {
    let id = key.as_str().split_once(KEY_SEPARATOR);
    id.and_then(|(id, _)| VirtualRoomId::new(id).ok()).unwrap_or(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tenant_has_its_own_key_and_cannot_spell_that_of_another() {
        let id = VirtualRoomId::new("5Hq2Lr8vXw1").unwrap();
        let [default, shop, bank] = ["", "shop", "bank"].map(|name| room_key(&Tenant::new(name), id.clone()));
        assert_eq!(default, id);
        assert!(shop != id && shop != bank);
        assert_eq!(room_id(shop.clone()), id);
        assert_eq!(room_key(&Tenant::new("bank"), shop.clone()), bank);
        assert_eq!(room_key(&Tenant::default(), shop), id);
    }
}
