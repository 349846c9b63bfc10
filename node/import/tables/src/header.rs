//! The meaning of column names.

use crate::options::Kind;

/// An account or room that a row refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Party {
    Account,
    Peer,
    Room,
    Founder,
}

/// The meaning of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Field {
    Id(Party),
    Name(Party),
    /// IDs or names, as the values show.
    Either(Party),
    DomainOf(Party),
    Domain,
    Password,
    CreatedAt,
    FullName,
    Nickname,
    Birthday,
    Gender,
    Cover,
    Area,
    Photos,
    Extend,
    Status,
    IsAccepted,
    Role,
    IsManager,
    Topic,
    Label,
    IsPrivate,
    IsPublic,
    /// A column such as `is_banned` or `banned_at`. A table may have several.
    Flag {
        word: &'static str,
        is_time: bool,
    },
}

/// The words of flags, and of an account's status.
pub(crate) const ACTIVE: &str = "active enabled 启用";
pub(crate) const DEACTIVATED: &str =
    "deactivated inactive disabled banned suspended blocked locked 禁用 封禁";
pub(crate) const DELETED: &str = "deleted 已删除";
pub(crate) const ARCHIVED: &str = "archived 已归档";

const PASSWORDS: &str = "passwordhash password pwd pass passwd hash pwdhash pwhash passhash hashedpassword \
                         encryptedpassword passworddigest 密码";
const CREATED: &str = "createdat created createtime createdtime creationtime createdate createddate creationdate \
                       createdon datecreated datejoined joined joinedat registered registeredat registrationdate \
                       signupdate ctime 创建时间 注册时间";
const COVERS: &str = "cover avatar avatarurl picture photo photourl image imageurl icon 头像";

/// Returns the fields of a kind, other than its parties, each with its names.
fn fields(kind: Kind) -> &'static [(Field, &'static str)] {
    match kind {
        Kind::Accounts => &[
            (Field::Password, PASSWORDS),
            (Field::CreatedAt, CREATED),
            (Field::FullName, "fullname realname profilename 姓名"),
            (Field::Nickname, "nickname nick displayname 昵称"),
            (
                Field::Birthday,
                "birthday brithday birthdate dateofbirth dob 生日",
            ),
            (Field::Gender, "gender sex 性别"),
            (Field::Cover, COVERS),
            (Field::Area, "area region location 地区"),
            (Field::Photos, "photos"),
            (Field::Status, "status"),
            (Field::Extend, "extend"),
        ],
        Kind::Friendships => &[
            (Field::Status, "state status 状态"),
            (
                Field::IsAccepted,
                "accepted isaccepted confirmed isconfirmed approved",
            ),
        ],
        Kind::Blocks => &[],
        Kind::Rooms => &[
            (Field::CreatedAt, CREATED),
            (Field::Topic, "topic title subject displayname"),
            (Field::Cover, COVERS),
            (Field::Label, "label description"),
            (Field::Extend, "extend"),
            (Field::IsPrivate, "private isprivate visibility privacy"),
            (Field::IsPublic, "public ispublic open isopen"),
        ],
        Kind::Members => &[
            (Field::Role, "role memberrole 角色"),
            (Field::Status, "state status 状态"),
            (
                Field::IsManager,
                "admin isadmin manager ismanager moderator ismoderator",
            ),
        ],
    }
}

/// Returns the parties of a kind, each with the words that name it. `user` stands for no word: `user_id`,
/// `login`.
pub(crate) fn parties(kind: Kind) -> &'static [(Party, &'static str)] {
    const ROOMS: &str = "room group channel chat chatroom 群 群组";
    match kind {
        Kind::Accounts => &[(Party::Account, "user")],
        Kind::Friendships => &[
            (Party::Account, "user 1 a from source requester sender"),
            (
                Party::Peer,
                "friend contact buddy addressee recipient receiver peer 2 b to target other 好友",
            ),
        ],
        Kind::Blocks => &[
            (Party::Account, "user 1 a from source blocker blockedby"),
            (Party::Peer, "blocked blockee peer 2 b to target other"),
        ],
        Kind::Rooms => &[
            (Party::Room, ROOMS),
            (Party::Founder, "founder owner creator createdby 群主"),
        ],
        Kind::Members => &[
            (Party::Room, ROOMS),
            (Party::Account, "user member participant 成员"),
        ],
    }
}

/// Reduces a name or a keyword to lower-case letters and digits.
pub(crate) fn key(text: &str) -> String {
    let letters = text.chars().filter(|letter| letter.is_alphanumeric());
    letters.flat_map(char::to_lowercase).collect()
}

/// Returns whether a list that is separated by spaces has a word.
pub(crate) fn lists(words: &str, word: &str) -> bool {
    words.split(' ').any(|listed| listed == word)
}

pub(crate) fn is_known(name: &str) -> bool {
    Kind::ALL.iter().any(|kind| meaning(*kind, name).is_some())
}

/// Returns a column's field and rank. Of the columns for one field, the lowest rank is used: `id` is often a
/// row number.
pub(crate) fn meaning(kind: Kind, name: &str) -> Option<(Field, u8)> {
    let key = key(name);
    let subject = if kind == Kind::Rooms {
        Party::Room
    } else {
        Party::Account
    };
    let is_entity = matches!(kind, Kind::Accounts | Kind::Rooms);
    match key.as_str() {
        "" => return None,
        "domain" | "tenant" | "域" => return Some((Field::Domain, 0)),
        "id" => return is_entity.then_some((Field::Id(subject), 2)),
        "uuid" | "node" => return Some((Field::Id(subject), 1)),
        "name" => return is_entity.then_some((Field::Name(subject), 1)),
        _ => {}
    }
    let unprefixed = key.strip_prefix("profile").unwrap_or(&key);
    let is_named = |names: &str| lists(names, &key) || lists(names, unprefixed);
    let field = fields(kind).iter().find(|(_, names)| is_named(names));
    let field = field
        .map(|(field, _)| *field)
        .or_else(|| flag(kind, &key))
        .or_else(|| party_field(kind, &key))?;
    Some((field, 0))
}

fn flag(kind: Kind, key: &str) -> Option<Field> {
    let timed = key.strip_suffix("at");
    let words: &[&'static str] = match (kind, timed) {
        (Kind::Accounts, None) => &[ACTIVE, DEACTIVATED, DELETED],
        (Kind::Accounts, Some(_)) => &[DEACTIVATED, DELETED],
        (Kind::Rooms, _) => &[ARCHIVED],
        _ => &[],
    };
    let stem = timed.or(key.strip_prefix("is")).unwrap_or(key);
    let word = words
        .iter()
        .copied()
        .flat_map(|words| words.split(' '))
        .find(|word| *word == stem)?;
    Some(Field::Flag {
        word,
        is_time: timed.is_some(),
    })
}

/// Reads names such as `friend`, `friend_user_id` and `username2`.
fn party_field(kind: Kind, key: &str) -> Option<Field> {
    type Form = fn(Party) -> Field;
    const FORMS: [(&str, Form); 10] = [
        ("domain", Field::DomainOf),
        ("loginname", Field::Name),
        ("login", Field::Name),
        ("name", Field::Name),
        ("handle", Field::Name),
        ("名称", Field::Name),
        ("名", Field::Name),
        ("uuid", Field::Id),
        ("uid", Field::Id),
        ("id", Field::Id),
    ];
    let form = FORMS.into_iter().find(|(word, _)| key.contains(word));
    let (word, form) = form.unwrap_or(("", Field::Either));
    let fillers = [word, "user", "account", "用户", "账号"];
    let stem = fillers
        .iter()
        .fold(key.to_owned(), |stem, word| stem.replacen(word, "", 1));
    let stem = if stem.is_empty() { "user" } else { &stem };
    let (party, _) = parties(kind).iter().find(|(_, words)| lists(words, stem))?;
    Some(form(*party))
}
