//! An account with a long list gets exact results, and its requests read only what has changed.

use super::inbox::{call, declare_order, post, request, text};
use super::reads::with_rows;
use super::{create_room, launch, membership, user};
use crate::support::administered::Administered;
use crate::support::messenger::auth_with_gaps;
use crate::support::people::OPEN;
use crate::support::raw::Raw;
use crate::support::repartition::{self, await_control_group, split_request, until_phase};
use crate::support::rewind::{Snapshot, await_writers};
use crate::support::{TestCluster, eventually, operator};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use futures::future::join_all;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tim_config::{AccountIds, NodeConfig};
use tim_core::conversation::{MemberStateChange, RoomOperation, SentMessages};
use tim_core::id::{AccountId, Mid};
use tim_core::inbox::{Item, Key, MAX_CONVERSATIONS, Token};
use tim_core::placement;
use tim_node_runtime::conversation_cache::LONG_LIST_MIN;
use tim_node_service::accounts::deletion;
use tim_node_service::lists::UnreadTotal;
use tim_node_service::messenger::Chat;
use tim_node_service::{Principal, Service};
use tim_proto::control::v1::RepartitionPhase;
use tim_wire::Encoding;
use tim_wire::extension::message::MENTIONS;
use tim_wire::extension::{TimRequest, TimResponse, op};
use tim_wire::structs::operation::NORMAL;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// Alice's first conversations are rooms.
const ROOMS: usize = 2;
/// A request that receives no more rows has not read the list or its conversations.
const ROWS_MAX: u64 = LONG_LIST_MIN as u64 - 1;

/// One of Alice's conversations, and what she should see of it.
struct Conversation {
    sender: Principal,
    /// The sender's name for it, and Alice's.
    chats: [Chat; 2],
    newest: Option<i64>,
    unread: i64,
    mentions: i64,
    is_muted: bool,
}

impl Conversation {
    fn new(sender: Principal, chats: [Chat; 2]) -> Self {
        Self {
            sender,
            chats,
            newest: None,
            unread: 0,
            mentions: 0,
            is_muted: false,
        }
    }

    async fn direct(service: &Service, alice: &Principal, number: usize) -> Self {
        let sender = user(service, &format!("customer{number}")).await;
        let chats = [alice, &sender].map(|to| Chat::Peer(to.account.clone()));
        Self::new(sender, chats)
    }

    async fn room(service: &Service, alice: &Principal, number: usize) -> Self {
        let founder = user(service, &format!("founder{number}")).await;
        let room = create_room(service, &founder).await;
        let join = membership(&room, RoomOperation::Join, None);
        service.send_path.submit(alice, join).await.unwrap();
        Self::new(founder, [Chat::Room(room.clone()), Chat::Room(room)])
    }

    async fn post(&mut self, service: &Service, said: &str, mentions_alice: bool) {
        let mut message = text(&self.chats[0], said);
        if mentions_alice {
            message.extend = Some([(MENTIONS.to_owned(), "alice".to_owned())].into());
            self.mentions += 1;
        }
        self.newest = post(service, &self.sender, message).await;
        self.unread += 1;
    }
}

struct Scene<'a> {
    service: Arc<Service>,
    cluster: &'a TestCluster,
    alice: Principal,
    conversations: Vec<Conversation>,
    /// The texts of the newest message and the newest mention that a step has sent.
    newest: Option<String>,
    newest_mention: Option<String>,
}

impl<'a> Scene<'a> {
    /// Gives Alice a long list with an unread message in each conversation, and delivers them.
    async fn new(service: Arc<Service>, cluster: &'a TestCluster) -> Self {
        cluster.register(0, "alice").await;
        let alice = Principal::administered(AccountId::new("alice").unwrap(), None);
        let direct = (ROOMS..LONG_LIST_MIN).map(|number| Conversation::direct(&service, &alice, number));
        let mut conversations = join_all(direct).await;
        for number in 0..ROOMS {
            conversations.insert(0, Box::pin(Conversation::room(&service, &alice, number)).await);
        }
        for some in conversations.chunks_mut(64) {
            join_all(some.iter_mut().map(|one| one.post(&service, "hello", false))).await;
        }
        let scene = Self {
            service,
            cluster,
            alice,
            conversations,
            newest: None,
            newest_mention: None,
        };
        assert_eq!(scene.backlog().await.len(), LONG_LIST_MIN);
        scene
    }

    /// Logs in, and returns the texts of the offline messages.
    async fn backlog(&self) -> Vec<String> {
        let auth = auth_with_gaps("alice", "phone", false);
        let mut device = Box::pin(Raw::logged_in(self.cluster.port(0), &auth)).await;
        let messages = Box::pin(device.offline()).await;
        device.close().await;
        // The session saves its cursors, and the next message gets a later timestamp.
        sleep(Duration::from_secs(1)).await;
        let normal = messages.into_iter().filter(|message| message.od_type == NORMAL);
        normal.filter_map(|message| message.data_string).collect()
    }

    async fn total(&self) -> UnreadTotal {
        self.service.lists.unread_total(&self.alice).await.unwrap().all
    }

    fn expected_total(&self) -> UnreadTotal {
        let mut total = UnreadTotal::default();
        for conversation in &self.conversations {
            total.mentions += conversation.mentions;
            if conversation.is_muted {
                total.muted_messages += conversation.unread;
            } else {
                total.messages += conversation.unread;
                total.conversations += i64::from(conversation.unread > 0);
            }
        }
        total
    }

    /// Returns the text of the first result of an operation that has no token.
    async fn first_text(&self, operation: &str) -> Option<String> {
        let first = TimRequest {
            limit: Some(1),
            text: (operation == op::SEARCH).then(|| "step".to_owned()),
            ..request(operation, None, None)
        };
        let TimResponse {
            conversations,
            messages,
            ..
        } = call(&self.service, &self.alice, first).await.unwrap();
        match conversations {
            Some(conversations) => conversations.into_iter().next()?.preview?.data_string,
            None => messages?.into_iter().next()?.message.data_string,
        }
    }

    /// Checks that the lists of rooms follow a change of a cached standing.
    async fn block_a_room(&self) {
        let accounts = &self.service.accounts;
        let alice = &self.alice.account;
        let mut joined = accounts.joined_rooms(alice).await.unwrap();
        let is_room = |one: &&Conversation| matches!(one.chats[1], Chat::Room(_));
        assert_eq!(joined.len(), self.conversations.iter().filter(is_room).count());
        assert!(accounts.blocked_rooms(alice).await.unwrap().is_empty());

        let room = joined.remove(0);
        let block = membership(&room, RoomOperation::Block, None);
        self.service.send_path.submit(&self.alice, block).await.unwrap();
        assert_eq!(accounts.joined_rooms(alice).await.unwrap(), joined);
        assert_eq!(accounts.blocked_rooms(alice).await.unwrap(), [room]);
    }

    /// Checks that a room leaves the cached list and total while it is archived.
    async fn archive_a_room(&self) {
        let seller = user(&self.service, "seller").await;
        let members = [&self.alice, &seller];
        let without = (self.total().await, self.first_text(op::CONVERSATIONS).await);
        let room = declare_order(&self.service, &members, false).await;
        post(&self.service, &seller, text(&Chat::Room(room), "sold")).await;
        let with = (self.total().await, Some("sold".to_owned()));
        assert_eq!(with.0.conversations, without.0.conversations + 1);
        for (is_archived, expected) in [(true, without), (false, with)] {
            declare_order(&self.service, &members, is_archived).await;
            let found = (self.total().await, self.first_text(op::CONVERSATIONS).await);
            assert_eq!(found, expected, "archived: {is_archived}");
        }
    }

    /// Makes one change. Returns its text if it is a message, and whether that mentions Alice.
    async fn change(&mut self, step: u64) -> Option<(String, bool)> {
        // Few conversations are chosen, so that each gets several kinds of change.
        let mut index = placement::hash(&step.to_be_bytes()) as usize % (2 * ROOMS);
        let mut change = MemberStateChange::default();
        let action = step % 5;
        match action {
            0 => index %= ROOMS,
            1 => {
                index = self.conversations.len();
                let new = Conversation::direct(&self.service, &self.alice, index).await;
                self.conversations.push(new);
            }
            _ => {}
        }
        let conversation = &mut self.conversations[index];
        match action {
            0..=2 => {
                let said = format!("step {step}");
                conversation.post(&self.service, &said, action == 0).await;
                return Some((said, action == 0));
            }
            3 => {
                change.read = conversation.newest.map(|mid| Mid(mid.cast_unsigned()));
                conversation.unread = 0;
                conversation.mentions = 0;
            }
            _ => {
                conversation.is_muted = !conversation.is_muted;
                change.muted = Some(conversation.is_muted);
            }
        }
        let chat = &conversation.chats[1];
        let changed = self.service.change_conversation(&self.alice, chat, change);
        changed.await.unwrap();
        None
    }

    /// Makes one change, which every kind of request must show.
    async fn step(&mut self, step: u64) {
        let sent = Box::pin(self.change(step)).await;
        Box::pin(self.check(step, sent)).await;
    }

    /// A step in which Alice joins a new room, and is mentioned there.
    async fn join_a_room(&mut self, step: u64) {
        let mut room = Box::pin(Conversation::room(&self.service, &self.alice, ROOMS)).await;
        let said = format!("step {step}");
        room.post(&self.service, &said, true).await;
        self.conversations.insert(0, room);
        Box::pin(self.check(step, Some((said, true)))).await;
    }

    /// Checks every kind of request after a step. `sent` is as the result of [`Self::change`].
    async fn check(&mut self, step: u64, sent: Option<(String, bool)>) {
        let mut undelivered = Vec::new();
        if let Some((said, is_mention)) = sent {
            undelivered.push(said.clone());
            if is_mention {
                self.newest_mention = Some(said.clone());
            }
            self.newest = Some(said);
        }
        assert_eq!(self.total().await, self.expected_total(), "step {step}");
        for (operation, expected) in [
            (op::CONVERSATIONS, &self.newest),
            (op::SEARCH, &self.newest),
            (op::MENTIONS, &self.newest_mention),
        ] {
            let first = self.first_text(operation).await;
            assert_eq!(&first, expected, "{operation} in step {step}");
        }
        assert_eq!(self.backlog().await, undelivered, "step {step}");
    }

    /// Compares the cached list with a read that uses no cache.
    async fn compare_with_stored_list(&self) {
        let runtime = &self.service.runtime;
        let (list, _) = runtime.current_list(&self.alice.account).await.unwrap();
        let mut cached = list.unpack().conversations;
        cached.sort();
        assert_eq!(
            cached,
            runtime.databases.listed(&self.alice.account).await.unwrap()
        );
    }

    /// Erases the newest customer, whose message is unread.
    async fn erase(&mut self) {
        let erased = self.conversations.pop().unwrap();
        assert_eq!(erased.unread, 1);
        let account = &erased.sender.account;
        let begun = deletion::begin(&self.service.accounts, account, SentMessages::Erased);
        begun.await.unwrap();
        eventually("the deletion", async || {
            deletion::list(&self.service.runtime).await.unwrap().is_empty()
        })
        .await;
        assert_eq!(self.total().await, self.expected_total());
    }

    /// Moves all slots but the first to `d1`.
    async fn split(&self) {
        await_control_group(self.cluster).await;
        let mut control = operator::connect(self.cluster, 0).await;
        let split = split_request("split", 1, 10_000);
        assert_eq!(repartition::start(&mut control, split).await, None);
        until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    }

    /// Lets `d0` lose a mute that the node has cached. Snapshots use another thread, because the node runs on
    /// this one and may hold the lock.
    async fn rewind(&self) {
        let file = self.cluster.directory.path().join("data").join("d0.db");
        // A rewind to a copy that the node has not dated yet would wait for an administrator.
        await_writers(&file, 1).await;
        let expected = self.total().await;
        let take = move || Handle::current().block_on(Snapshot::take(&file));
        let snapshot = spawn_blocking(take).await.unwrap();
        let mute = MemberStateChange {
            muted: Some(true),
            ..MemberStateChange::default()
        };
        let chat = &self.conversations[LONG_LIST_MIN - 1].chats[1];
        let muted = self.service.change_conversation(&self.alice, chat, mute);
        muted.await.unwrap();
        assert_eq!(self.total().await.muted_messages, expected.muted_messages + 1);
        let promote = move || Handle::current().block_on(snapshot.promote());
        spawn_blocking(promote).await.unwrap();
        eventually("the total of the snapshot", async || {
            let totals = self.service.lists.unread_total(&self.alice).await;
            totals.is_ok_and(|totals| totals.all == expected)
        })
        .await;
    }
}

fn configure(config: &mut NodeConfig) {
    config.accounts.ids = AccountIds::Names;
    config.accounts.allow_non_friend_messages = true;
    // The default exceeds the limit of a wait.
    config.accounts.deletion.settle_seconds = 1;
}

/// Returns a cluster with all slots in `d0`, and an empty `d1`.
fn unsplit_cluster() -> TestCluster {
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
    cluster.extra = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n".to_owned();
    cluster
}

#[tim_macros::scenario]
async fn long_list_shows_every_change_and_reads_nothing_else() {
    let cluster = unsplit_cluster();
    let mut node = Box::pin(launch(&cluster, configure)).await;
    let service = node.ready().await.unwrap();
    let mut scene = Box::pin(Scene::new(service, &cluster)).await;
    let (total, rows) = with_rows(&scene.service, scene.total()).await;
    assert_eq!(total, scene.expected_total());
    assert!(rows > ROWS_MAX, "the first count has read only {rows} rows");
    assert_eq!(scene.first_text(op::MENTIONS).await, None);

    for step in 0..15 {
        Box::pin(scene.step(step)).await;
    }
    Box::pin(scene.join_a_room(15)).await;
    Box::pin(scene.compare_with_stored_list()).await;

    // Background jobs receive rows too, so one quiet attempt suffices.
    eventually("all requests together read less than the list", async || {
        let requests = Box::pin(async {
            scene.total().await;
            for operation in [op::CONVERSATIONS, op::SEARCH, op::MENTIONS] {
                scene.first_text(operation).await;
            }
        });
        with_rows(&scene.service, requests).await.1 <= ROWS_MAX
    })
    .await;
    eventually("a login reads less than the list", async || {
        with_rows(&scene.service, scene.backlog()).await.1 <= ROWS_MAX
    })
    .await;

    Box::pin(scene.erase()).await;
    Box::pin(scene.block_a_room()).await;
    Box::pin(scene.archive_a_room()).await;
}

#[tim_macros::scenario]
async fn long_list_shows_a_change_after_a_split() {
    let cluster = unsplit_cluster();
    let mut node = Box::pin(launch(&cluster, configure)).await;
    let service = node.ready().await.unwrap();
    let mut scene = Box::pin(Scene::new(service, &cluster)).await;
    // The first step fills the caches.
    Box::pin(scene.step(0)).await;
    Box::pin(scene.split()).await;
    Box::pin(scene.step(5)).await;
}

#[tim_macros::scenario]
async fn long_list_forgets_a_change_that_a_rewind_has_lost() {
    let cluster = TestCluster::prepare(1, &["d0"]);
    let mut node = Box::pin(launch(&cluster, configure)).await;
    let service = node.ready().await.unwrap();
    let scene = Box::pin(Scene::new(service, &cluster)).await;
    Box::pin(scene.rewind()).await;
}

#[tim_macros::scenario]
async fn admin_api_pages_with_a_handle_and_accepts_the_longest_token() {
    const LISTED: usize = 45;
    let site = Administered::start(1, "").await;
    let id = site.cluster.register(0, "alice").await;
    let mut alice = Box::pin(Raw::online(site.cluster.port(0), "alice", None, Encoding::Thrift)).await;
    for _ in 0..LISTED {
        alice.new_room(OPEN, &[]).await;
    }
    let path = format!("/accounts/{id}/conversations");
    let page = async |token: &str, limit: usize| {
        let body = json!({"token": token, "limit": limit, "shortToken": true});
        let (status, page) = site.api("POST", &path, body).await;
        assert_eq!(status, 200, "{page}");
        page
    };
    let first = page("", LISTED - 1).await;
    let last = page(first["tokenHandle"].as_str().unwrap(), 100).await;
    assert_eq!(last["conversations"].as_array().unwrap().len(), 1);
    assert_eq!(last["token"], "");
    let whole = [&first["token"], &last["tokenSuffix"]].map(|part| part.as_str().unwrap());
    assert_eq!(page(&whole.concat(), 100).await["conversations"], json!([]));

    let mut longest = Token::default();
    for number in 0..MAX_CONVERSATIONS as u16 {
        let [high, low] = number.to_be_bytes();
        longest.cover(&Item {
            key: Key([0, 0, 0, 0, high, low]),
            fingerprint: 0,
            pinned: false,
            timestamp_ns: 0,
        });
    }
    let longest = BASE64.encode(longest.encode(&AccountId::new(id.as_str()).unwrap()));
    let synced = page(&longest, 1).await;
    assert_eq!(synced["removed"].as_array().unwrap().len(), MAX_CONVERSATIONS);
}
