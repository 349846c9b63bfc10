//! The structs of the server API (`docs/reference/upstream-tim.md#tim-21-server-api`).

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use crate::structs::{Tid, TimRoomBean, TimUserBean};
use crate::wire_struct::wire_struct;

/// Implements `Debug` without the fields, so that names, passwords and content stay out of logs.
macro_rules! closed {
    ($($name:ident),*) => {$(
        impl fmt::Debug for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    )*};
}
closed!(AuthBean, AdmToken, AdmMessage, AdmPresence);

wire_struct! {
    /// The credentials of a caller, or of an account to register.
    pub struct AuthBean {
        /// Login name.
        optional 1 "username" username: String,
        /// Password.
        optional 2 "password" password: String,
        /// Namespace of the name.
        optional 3 "domain" domain: String,
    }
}

wire_struct! {
    /// The result of a call.
    #[derive(Debug)]
    pub struct AdmAck {
        /// Whether the call succeeded.
        optional 1 "ok" ok: bool,
        /// The command that it responds to.
        optional 2 "timType" tim_type: i8,
        /// The reason for a failure, one of [`crate::ErrorCode`].
        optional 3 "errcode" errcode: i32,
        /// A number.
        optional 4 "t" t: i64,
        /// An id.
        optional 5 "n" n: String,
        /// Another number.
        optional 6 "t2" t2: i64,
        /// Another id.
        optional 7 "n2" n2: String,
    }
}

wire_struct! {
    /// A request for an account's login token.
    pub struct AdmToken {
        /// Login name or account id, by `admtype`.
        optional 1 "name" name: String,
        /// Password, if it is to be checked.
        optional 2 "password" password: String,
        /// Namespace of the name.
        optional 3 "domain" domain: String,
        /// 0: name and password. 1: name alone. 2: the name is the account ID.
        optional 4 "admtype" admtype: i8,
    }
}

wire_struct! {
    /// A message.
    pub struct AdmMessage {
        /// As `TimMessage.msType`.
        required 1 "msType" ms_type: i8,
        /// As `TimMessage.odType`.
        required 2 "odType" od_type: i8,
        /// The caller's ID for the message.
        optional 3 "id" id: i64,
        /// Its number in the conversation.
        optional 4 "mid" mid: i64,
        /// Kind of a notice.
        optional 5 "bnType" bn_type: i32,
        /// Sender.
        optional 6 "fromNode" from_node: String,
        /// Receiver.
        optional 7 "toNode" to_node: String,
        /// Domain of the sender.
        optional 8 "domain" domain: String,
        /// Target room.
        optional 9 "roomNode" room_node: String,
        /// Bytes of the body.
        optional 10 "dataBinary" data_binary: Bytes,
        /// Text of the body.
        optional 11 "dataString" data_string: String,
        /// For applications.
        optional 12 "udtype" udtype: i16,
        /// For applications.
        optional 13 "udshow" udshow: i16,
        /// For applications.
        optional 14 "extend" extend: BTreeMap<String, String>,
        /// For applications.
        optional 15 "extra" extra: BTreeMap<String, Bytes>,
    }
}

wire_struct! {
    /// A message to many accounts.
    #[derive(Debug)]
    pub struct AdmMessageBroadcast {
        /// The accounts.
        optional 1 "nodes" nodes: Vec<String>,
        /// The message.
        optional 2 "message" message: AdmMessage,
    }
}

wire_struct! {
    /// A list of messages.
    #[derive(Debug)]
    pub struct AdmMessageList {
        /// 0 on success.
        optional 1 "status" status: i8,
        /// The number of messages.
        optional 2 "totalcount" totalcount: i64,
        /// The messages.
        optional 3 "msglist" msglist: Vec<AdmMessage>,
    }
}

wire_struct! {
    /// A presence.
    pub struct AdmPresence {
        /// An ID chosen by the caller.
        optional 1 "id" id: i64,
        /// Whether the account has gone offline.
        optional 2 "offline" offline: bool,
        /// By convention, 1 requests the receiver's presence and 2 responds.
        optional 3 "subStatus" sub_status: i8,
        /// Sender.
        optional 4 "fromNode" from_node: String,
        /// Receiver.
        optional 5 "toNode" to_node: String,
        /// Further receivers.
        optional 6 "toList" to_list: Vec<String>,
        /// For applications.
        optional 7 "show" show: i16,
        /// For applications.
        optional 8 "status" status: String,
        /// For applications.
        optional 9 "extend" extend: BTreeMap<String, String>,
        /// For applications.
        optional 10 "extra" extra: BTreeMap<String, Bytes>,
    }
}

wire_struct! {
    /// A presence for many accounts.
    #[derive(Debug)]
    pub struct AdmPresenceBroadcast {
        /// The accounts.
        optional 1 "nodes" nodes: Vec<String>,
        /// The presence.
        optional 2 "presence" presence: AdmPresence,
    }
}

wire_struct! {
    /// A profile update.
    #[derive(Debug)]
    pub struct AdmModifyUserInfo {
        /// The account.
        optional 1 "node" node: String,
        /// The new profile fields.
        optional 2 "userbean" userbean: TimUserBean,
    }
}

wire_struct! {
    /// A room update.
    #[derive(Debug)]
    pub struct AdmRoomBean {
        /// The account to act as.
        optional 1 "unode" unode: String,
        /// The room.
        optional 2 "gnode" gnode: String,
        /// The new room details.
        optional 3 "atr" atr: TimRoomBean,
    }
}

wire_struct! {
    /// A list of accounts or rooms.
    #[derive(Debug)]
    pub struct AdmNodeList {
        /// Their ids.
        optional 1 "nodelist" nodelist: Vec<String>,
    }
}

wire_struct! {
    /// An operation on a virtual room.
    #[derive(Debug)]
    pub struct AdmVroomBean {
        /// The owner.
        optional 1 "node" node: String,
        /// 1 creates a virtual room.
        optional 2 "rtype" rtype: i8,
    }
}

wire_struct! {
    /// The accounts whose connections are to be probed.
    #[derive(Debug)]
    pub struct Nodes {
        /// The accounts.
        optional 1 "nodes" nodes: Vec<String>,
    }
}

wire_struct! {
    /// A message on behalf of a connection.
    #[derive(Debug)]
    pub struct AdmProxyMessage {
        /// The connection.
        optional 1 "connectid" connectid: i64,
        /// The message.
        optional 2 "message" message: AdmMessage,
    }
}

wire_struct! {
    /// A request to block or unblock accounts.
    #[derive(Debug)]
    pub struct AdmSysBlockUser {
        /// The accounts.
        optional 1 "nodelist" nodelist: Vec<String>,
        /// Duration in seconds. A negative number lifts the block.
        optional 2 "blocktime" blocktime: i64,
    }
}

wire_struct! {
    /// The blocked accounts.
    #[derive(Debug)]
    pub struct AdmSysBlockList {
        /// The Unix second at which each block ends.
        optional 1 "usermap" usermap: BTreeMap<String, i64>,
    }
}

wire_struct! {
    /// A request for a page of online devices.
    #[derive(Debug)]
    pub struct AdmOnlineUser {
        /// The number of devices to skip.
        optional 1 "index" index: i64,
        /// The page size.
        optional 2 "limit" limit: i64,
    }
}

wire_struct! {
    /// Devices that are online.
    #[derive(Debug)]
    pub struct AdmTidList {
        /// Their addresses.
        optional 1 "tidlist" tidlist: Vec<Tid>,
        /// The total number of online devices.
        optional 2 "size" size: i64,
    }
}

wire_struct! {
    /// A subscription request, or an event of a subscription.
    #[derive(Debug)]
    pub struct AdmSubBean {
        /// 1: presence events.
        optional 1 "subType" sub_type: i8,
        /// The encoded event.
        optional 2 "bs" bs: Bytes,
    }
}

wire_struct! {
    /// A presence event.
    #[derive(Debug)]
    pub struct AdmSubOnlineBean {
        /// The account.
        optional 1 "node" node: String,
        /// 1 online, 2 offline.
        optional 2 "status" status: i8,
    }
}
