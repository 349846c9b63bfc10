//! The methods and their arguments. Arguments are numbered from 1 in upstream tim's order; methods whose
//! arguments have the same types share a struct.

use std::fmt;

use bytes::Bytes;

use super::beans::{
    AdmMessageBroadcast, AdmModifyUserInfo, AdmOnlineUser, AdmPresenceBroadcast, AdmProxyMessage,
    AdmRoomBean, AdmSysBlockUser, AdmToken, AdmVroomBean, AuthBean, Nodes,
};
use crate::thrift::{Kind, Reader, ThriftValue, Writer};
use crate::wire_struct::wire_struct;
use crate::{DecodeError, Encoding, WireStruct};

wire_struct! {
    /// The arguments of a call about one account or room.
    #[derive(Debug)]
    pub struct ByNode {
        /// The account to act as. For `RoomUsers`, the room.
        optional 1 "fromnode" node: String,
        /// The domain.
        optional 2 "domain" domain: String,
    }
}

wire_struct! {
    /// The arguments of an account's action on another account or on a room.
    #[derive(Debug)]
    pub struct ToNode {
        /// The account to act as.
        optional 1 "fromnode" node: String,
        /// The domain.
        optional 2 "domain" domain: String,
        /// The other account, the room or the virtual room.
        optional 3 "tonode" to: String,
        /// Text for the notice.
        optional 4 "msg" msg: String,
    }
}

wire_struct! {
    /// The arguments of an account's action on another account in a room.
    #[derive(Debug)]
    pub struct WithRoom {
        /// The account to act as.
        optional 1 "fromnode" node: String,
        /// The domain.
        optional 2 "domain" domain: String,
        /// The room or the virtual room.
        optional 3 "room" room: String,
        /// The other account.
        optional 4 "tonode" to: String,
        /// Text for the notice.
        optional 5 "msg" msg: String,
    }
}

wire_struct! {
    /// A new room.
    #[derive(Debug)]
    pub struct CreateRoom {
        /// The founder.
        optional 1 "fromnode" node: String,
        /// The domain.
        optional 2 "domain" domain: String,
        /// The topic.
        optional 3 "topic" topic: String,
        /// 1 private, 2 open.
        optional 4 "gtype" gtype: i8,
    }
}

wire_struct! {
    /// A password change. The Thrift declaration names the positions fromnode, domain, oldpwd, newpwd, but
    /// upstream tim and its client tssgo both pass them in the order below.
    pub struct ModifyPwd {
        /// The account.
        optional 1 "fromnode" node: String,
        /// The current password.
        optional 2 "oldpwd" oldpwd: String,
        /// The new password.
        optional 3 "newpwd" newpwd: String,
        /// The domain.
        optional 4 "domain" domain: String,
    }
}

impl fmt::Debug for ModifyPwd {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ModifyPwd").finish_non_exhaustive()
    }
}

wire_struct! {
    /// A request for a page of history.
    #[derive(Debug)]
    pub struct Pull {
        /// The account to act as.
        optional 1 "fromnode" node: String,
        /// The domain.
        optional 2 "domain" domain: String,
        /// The other account, or the room.
        optional 3 "tonode" to: String,
        /// The number of the newest message to return; 0 for the latest.
        optional 4 "mid" mid: i64,
        /// Excludes messages after this time, in Unix nanoseconds; 0 for no limit.
        optional 5 "timeseries" timeseries: i64,
        /// The maximum number of messages.
        optional 6 "limit" limit: i64,
    }
}

wire_struct! {
    /// A request for an account's undelivered messages.
    #[derive(Debug)]
    pub struct OfflineMsg {
        /// The account.
        optional 1 "fromnode" node: String,
        /// The domain.
        optional 2 "domain" domain: String,
        /// The maximum number of messages.
        optional 3 "limit" limit: i64,
    }
}

wire_struct! {
    /// A request to mark messages as delivered.
    #[derive(Debug)]
    pub struct DelOfflineMsg {
        /// The account.
        optional 1 "fromnode" node: String,
        /// The domain.
        optional 2 "domain" domain: String,
        /// Ids of the messages.
        optional 3 "ids" ids: Vec<i64>,
    }
}

wire_struct! {
    /// A subscription of a connection.
    #[derive(Debug)]
    pub struct VirtualRoomSub {
        /// The connection.
        optional 1 "wsid" wsid: i64,
        /// The connection's account.
        optional 2 "fromnode" node: String,
        /// The domain.
        optional 3 "domain" domain: String,
        /// The virtual room.
        optional 4 "vNode" room: String,
        /// 1 delivers raw bytes. Any other value delivers structs.
        optional 5 "subType" sub_type: i8,
    }
}

/// Generates [`Call`] from the list of methods. `none` have no arguments, `one` have a struct as their only
/// argument, and `many` have their arguments described by a struct.
macro_rules! calls {
    (none: $($none:ident),*; one: $($one:ident($bean:ty)),*; many: $($many:ident($arguments:ty)),* $(;)?) => {
        /// A call with its arguments. The methods are named as in upstream tim.
        #[derive(Debug, Clone, PartialEq)]
        #[allow(missing_docs, reason = "upstream tim's names, listed beside their arguments")]
        pub enum Call {
            $($none,)*
            $($one($bean),)*
            $($many($arguments),)*
        }

        impl Call {
            /// Returns the method's name.
            #[must_use]
            pub const fn name(&self) -> &'static str {
                match self {
                    $(Self::$none => stringify!($none),)*
                    $(Self::$one(_) => stringify!($one),)*
                    $(Self::$many(_) => stringify!($many),)*
                }
            }

            /// Decodes a method's arguments. Returns `None` for an unknown method.
            ///
            /// # Errors
            /// The arguments are malformed.
            pub fn read(name: &str, arguments: &Bytes) -> Result<Option<Self>, DecodeError> {
                Ok(Some(match name {
                    $(stringify!($none) => Self::$none,)*
                    $(stringify!($one) => Self::$one(only(arguments)?),)*
                    $(stringify!($many) => {
                        Self::$many(WireStruct::decode_payload(arguments, Encoding::Thrift)?)
                    })*
                    _ => return Ok(None),
                }))
            }

            /// Encodes the arguments.
            #[must_use]
            pub fn arguments(&self) -> Bytes {
                match self {
                    $(Self::$none)|* => Bytes::from_static(&[0]),
                    $(Self::$one(bean) => wrap(1, bean),)*
                    $(Self::$many(arguments) => arguments.encode_payload(Encoding::Thrift),)*
                }
            }

            #[cfg(test)]
            pub(super) fn samples(random: &mut rand::rngs::StdRng) -> Vec<Self> {
                use crate::structs::sample::Sample;
                vec![
                    $(Self::$none,)*
                    $(Self::$one(<$bean>::sample(random)),)*
                    $(Self::$many(<$arguments>::sample(random)),)*
                ]
            }
        }
    };
}

calls! {
    none: Ping, SysBlockList;
    one:
        Auth(AuthBean), Token(AdmToken), TimMessageBroadcast(AdmMessageBroadcast),
        TimPresenceBroadcast(AdmPresenceBroadcast), ProxyMessage(AdmProxyMessage), Register(AuthBean),
        ModifyUserInfo(AdmModifyUserInfo), ModifyRoomInfo(AdmRoomBean), SysBlockUser(AdmSysBlockUser),
        OnlineUser(AdmOnlineUser), Vroom(AdmVroomBean), Detect(Nodes);
    many:
        ModifyPwd(ModifyPwd), Roster(ByNode), UserRoom(ByNode), RoomUsers(ByNode), BlockRosterList(ByNode),
        BlockRoomList(ByNode), BlockRoomMemberlist(ToNode), Addroster(ToNode), Rmroster(ToNode),
        Blockroster(ToNode), CreateRoom(CreateRoom), AddRoom(ToNode), PullInRoom(WithRoom),
        KickRoom(WithRoom), BlockRoomMember(WithRoom), RejectRoom(WithRoom), LeaveRoom(ToNode),
        CancelRoom(ToNode), BlockRoom(ToNode), Authroster(ToNode), Authgroupuser(ToNode),
        PullUserMessage(Pull), PullRoomMessage(Pull), OfflineMsg(OfflineMsg), DelOfflineMsg(DelOfflineMsg),
        VirtualroomRegister(ByNode), VirtualroomRemove(ToNode), VirtualroomAddAuth(WithRoom),
        VirtualroomDelAuth(WithRoom), VirtualroomSub(VirtualRoomSub), VirtualroomUnSub(VirtualRoomSub);
}

/// Decodes the struct in field 1, or returns an empty one if it is absent.
fn only<T: WireStruct>(arguments: &Bytes) -> Result<T, DecodeError> {
    let mut reader = Reader::of_shared(arguments);
    let mut value = None;
    let mut previous = 0;
    while let Some(field) = reader.field(previous)? {
        previous = field.id;
        if field.id == 1 && field.kind == Kind::Struct {
            value = ThriftValue::read(&mut reader, field.kind)?;
        } else {
            reader.skip(field.kind)?;
        }
    }
    Ok(value.unwrap_or_default())
}

/// Encodes a struct as the only field of another: field 1 for arguments, and field 0 for results.
pub(super) fn wrap(id: i16, value: &impl WireStruct) -> Bytes {
    let mut writer = Writer::new();
    writer.field(0, id, Kind::Struct);
    ThriftValue::write(value, &mut writer);
    writer.stop();
    writer.into_bytes().into()
}

/// Decodes the value of a result.
///
/// # Errors
/// The result is malformed.
pub fn result<T: WireStruct>(body: &Bytes) -> Result<Option<T>, DecodeError> {
    let mut reader = Reader::of_shared(body);
    match reader.field(0)? {
        Some(field) if field.id == 0 && field.kind == Kind::Struct => {
            ThriftValue::read(&mut reader, field.kind)
        }
        _ => Ok(None),
    }
}
