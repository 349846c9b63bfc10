//! Accounts and login tokens.

use tim_core::border::account::Provenance;
use tim_store::{
    Account, AccountRow, Block, BlockCursor, BlockQuery, Created, TokenRow, account, block, token,
};

use futures::StreamExt;

use crate::jobs::expire;
use crate::support::{EPOCH, Engine, Fresh, account, on_every_engine};

on_every_engine!(
    account_is_created_once_and_found,
    one_of_concurrent_registrations_succeeds,
    concurrent_account_changes_are_both_kept,
    token_is_redeemed_exactly_once,
    redeeming_a_replaced_token_raises_its_version,
    unknown_or_expired_token_is_refused,
    expired_tokens_are_swept,
    concurrent_changes_of_a_token_see_each_other,
    security_stamp_rises_with_each_revocation,
    account_is_blocked_until_the_block_expires,
    blocks_are_listed_page_by_page,
);

fn alice() -> Account {
    Account {
        id: account("alice"),
        password_hash: "$argon2id$v=19$abc".to_owned(),
        created_ns: 42,
        profile: Vec::new(),
        revoked_ms: 0,
        provenance: Provenance::Unknown,
        name: None,
        domain: None,
    }
}

async fn account_is_created_once_and_found(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    assert_eq!(
        account::find(&database, EPOCH, &account("alice")).await.unwrap(),
        None
    );
    assert_eq!(
        account::create(&database, EPOCH, &alice()).await.unwrap(),
        Created::New
    );
    let other = Account {
        password_hash: "other".to_owned(),
        ..alice()
    };
    assert_eq!(
        account::create(&database, EPOCH, &other).await.unwrap(),
        Created::Exists
    );
    assert_eq!(
        account::find(&database, EPOCH, &account("alice")).await.unwrap(),
        Some(alice())
    );
    // IDs are compared bytewise, so case, trailing blanks and accents all matter.
    let asked = ["alice", "Alice", "alice ", "alicé", "bob"].map(|name| (account(name), EPOCH));
    let found: Vec<_> = account::find_many(&database, &asked)
        .await
        .unwrap()
        .into_iter()
        .map(Result::unwrap)
        .collect();
    let missing = || AccountRow::Missing;
    let there = AccountRow::There(alice());
    assert_eq!(found, [there, missing(), missing(), missing(), missing()]);
}

async fn one_of_concurrent_registrations_succeeds(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let mut nodes = Vec::new();
    for number in 0..6 {
        let own = Account {
            password_hash: format!("hash {number}"),
            ..alice()
        };
        nodes.push((fresh.node().await, own));
    }
    let results =
        futures::future::join_all(nodes.iter().map(|(node, own)| account::create(node, EPOCH, own))).await;
    let winners: Vec<_> = results
        .into_iter()
        .zip(&nodes)
        .filter(|(result, _)| matches!(result, Ok(Created::New)))
        .map(|(_, (_, own))| own.clone())
        .collect();
    assert_eq!(winners.len(), 1);
    assert_eq!(
        account::find(&nodes[0].0, EPOCH, &account("alice"))
            .await
            .unwrap()
            .as_ref(),
        winners.first()
    );
}

async fn concurrent_account_changes_are_both_kept(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let hash = |account: &mut Account| {
        account.password_hash = "new hash".to_owned();
        true
    };
    let alice_id = account("alice");
    assert_eq!(
        account::change(&database, EPOCH, &alice_id, &hash).await.unwrap(),
        None
    );
    account::create(&database, EPOCH, &alice()).await.unwrap();
    let add = |account: &mut Account| {
        account.profile.push(1);
        true
    };
    let adds = (0..4).map(|_| account::change(&database, EPOCH, &alice_id, &add));
    let (changed, added) = futures::join!(
        account::change(&database, EPOCH, &alice_id, &hash),
        futures::future::join_all(adds)
    );
    changed.unwrap().unwrap();
    added
        .into_iter()
        .for_each(|added| assert!(added.unwrap().is_some()));
    let unchanged = account::change(&database, EPOCH, &alice_id, &|account| {
        account.profile.clear();
        false
    });
    unchanged.await.unwrap();
    let found = account::find(&database, EPOCH, &alice_id).await.unwrap().unwrap();
    assert_eq!(
        (found.password_hash.as_str(), found.profile, found.created_ns),
        ("new hash", vec![1; 4], 42)
    );
}

async fn token_is_redeemed_exactly_once(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let mut nodes = Vec::new();
    for _ in 0..6 {
        nodes.push(fresh.node().await);
    }
    token::put(&nodes[0], EPOCH, b"secret", b"alice", 1_000)
        .await
        .unwrap();
    let taken =
        futures::future::join_all(nodes.iter().map(|node| token::take(node, EPOCH, b"secret", 999))).await;
    let first = taken.into_iter().filter(|taken| *taken.as_ref().unwrap());
    assert_eq!(first.count(), 1);
    assert_eq!(token::find(&nodes[1], EPOCH, b"secret", 999).await.unwrap(), None);
}

/// With a lower version, a repartition's target would keep its unused copy.
async fn redeeming_a_replaced_token_raises_its_version(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    token::put(&database, EPOCH, b"secret", b"alice", 1_000)
        .await
        .unwrap();
    let release = |row: &mut TokenRow| {
        row.used = false;
        true
    };
    let tokens = [(b"secret".to_vec(), EPOCH)];
    let replace_and_take = async || {
        for _ in 0..3 {
            token::change(&database, &tokens, &release).await.unwrap();
        }
        assert!(token::take(&database, EPOCH, b"secret", 0).await.unwrap());
        assert!(!token::take(&database, EPOCH, b"secret", 0).await.unwrap());
    };
    replace_and_take().await;
    assert_eq!(fresh.sum("version", "tim_token").await, "5");

    let begin_copy = "UPDATE tim_fence SET copying = 1, operation = 'split', other = 'd1', moving_from = 0";
    fresh.sql(begin_copy).await;
    replace_and_take().await;
    assert_eq!(fresh.sum("version", "tim_token").await, "9");
    assert_eq!(fresh.sum("version", "tim_change").await, "9");
}

async fn unknown_or_expired_token_is_refused(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    token::put(&database, EPOCH, b"secret", b"alice", 1_000)
        .await
        .unwrap();
    for (token, now_ms) in [(&b"other"[..], 0), (&b"secret"[..], 1_000)] {
        assert_eq!(token::find(&database, EPOCH, token, now_ms).await.unwrap(), None);
        assert!(!token::take(&database, EPOCH, token, now_ms).await.unwrap());
    }
    let found = token::find(&database, EPOCH, b"secret", 999).await.unwrap();
    assert_eq!(found.as_deref(), Some(&b"alice"[..]));
    assert!(token::take(&database, EPOCH, b"secret", 999).await.unwrap());
}

async fn concurrent_changes_of_a_token_see_each_other(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let nodes = [fresh.node().await, fresh.node().await, fresh.node().await];
    token::put(&nodes[0], EPOCH, b"secret", b"a", 1_000)
        .await
        .unwrap();
    assert_eq!(
        token::find_used(&nodes[0], EPOCH, b"secret", 0).await.unwrap(),
        None
    );
    let tokens = [(b"unknown".to_vec(), EPOCH), (b"secret".to_vec(), EPOCH)];
    let extend = |row: &mut TokenRow| {
        row.owner.push(b'+');
        row.expires_ms += 1_000;
        row.used = true;
        true
    };
    let changes = nodes.iter().map(|node| token::change(node, &tokens, &extend));
    for changed in futures::future::join_all(changes).await {
        assert!(matches!(changed.unwrap()[..], [Ok(None), Ok(Some(_))]));
    }
    let found = token::find_used(&nodes[1], EPOCH, b"secret", 3_999)
        .await
        .unwrap();
    assert_eq!(found.as_deref(), Some(&b"a+++"[..]));
    assert_eq!(
        token::find_used(&nodes[1], EPOCH, b"secret", 4_000)
            .await
            .unwrap(),
        None
    );
    assert_eq!(token::find(&nodes[1], EPOCH, b"secret", 0).await.unwrap(), None);
}

async fn security_stamp_rises_with_each_revocation(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    account::create(&database, EPOCH, &alice()).await.unwrap();
    let id = alice().id;
    let asked = [(id.clone(), EPOCH), (account("unknown"), EPOCH)];
    let mut before = alice().security_stamp();
    // The second clock is behind the first.
    for now_ms in [5_000, 1_000] {
        let revoke = move |account: &mut Account| {
            account.revoke_access(now_ms);
            true
        };
        let revoked = account::change(&database, EPOCH, &id, &revoke).await.unwrap();
        let stamp = revoked.unwrap().security_stamp();
        assert!(stamp > before);
        let rename = |account: &mut Account| {
            account.profile.push(1);
            true
        };
        account::change(&database, EPOCH, &id, &rename).await.unwrap();
        let stamps = account::security_stamps(&database, &asked).await.unwrap();
        assert_eq!(stamps, [Ok(Some(stamp)), Ok(None)], "other changes keep it");
        before = stamp;
    }
}

async fn expired_tokens_are_swept(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    token::put(&database, EPOCH, b"old", b"alice", 1_000)
        .await
        .unwrap();
    token::put(&database, EPOCH, b"new", b"alice", 3_000)
        .await
        .unwrap();
    assert_eq!(expire(&database, 2_000).await, 1);
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_token").await, "1");
    assert!(token::take(&database, EPOCH, b"new", 2_000).await.unwrap());
}

fn at(now_ms: i64, after: Option<BlockCursor>) -> BlockQuery {
    BlockQuery {
        now_ms,
        set_after_ms: 0,
        after,
    }
}

async fn account_is_blocked_until_the_block_expires(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let other = fresh.node().await;
    let alice = account("alice");
    let block = |until_ms| Block {
        account: alice.clone(),
        until_ms,
    };
    assert_eq!(
        block::active_until(&database, EPOCH, &alice, 0).await.unwrap(),
        None
    );
    account::block(&database, EPOCH, &block(5_000), 1_000)
        .await
        .unwrap();
    assert_eq!(
        block::active_until(&other, EPOCH, &alice, 4_999).await.unwrap(),
        Some(5_000)
    );
    assert_eq!(
        block::active_until(&other, EPOCH, &alice, 5_000).await.unwrap(),
        None
    );
    // The last write wins, whatever its node's clock says.
    account::block(&other, EPOCH, &block(9_000), 900).await.unwrap();
    assert_eq!(
        block::active_until(&database, EPOCH, &alice, 5_000)
            .await
            .unwrap(),
        Some(9_000)
    );
    account::block(&other, EPOCH, &block(0), 1_100).await.unwrap();
    assert_eq!(
        block::active_until(&database, EPOCH, &alice, 1_200)
            .await
            .unwrap(),
        None
    );
    assert_eq!(
        block::list(&database, at(1_200, None)).await.unwrap(),
        (vec![], None)
    );
    assert_eq!(expire(&database, 1_200).await, 1);
    account::block(&database, EPOCH, &block(7_000), 1_300)
        .await
        .unwrap();
    let listed = block::list(&database, at(1_400, None)).await.unwrap();
    assert_eq!(listed, (vec![block(7_000)], None));
    let later = BlockQuery {
        set_after_ms: 1_300,
        ..at(1_400, None)
    };
    assert_eq!(block::list(&database, later).await.unwrap().0, []);
    let rows = fresh.sql("SELECT COUNT(*) FROM tim_account_block").await;
    assert_eq!(rows, "1");
}

async fn blocks_are_listed_page_by_page(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let count = usize::try_from(block::MAX_LISTED_BLOCKS).unwrap() + 5;
    let blocks = futures::stream::iter((0..count).map(|number| Block {
        account: account(&format!("a{number}")),
        until_ms: 2_000,
    }));
    blocks
        .for_each_concurrent(4, |block| {
            let database = database.clone();
            async move { account::block(&database, EPOCH, &block, 1).await.unwrap() }
        })
        .await;
    let (first, next) = block::list(&database, at(1_000, None)).await.unwrap();
    let (second, end) = block::list(&database, at(1_000, next)).await.unwrap();
    assert_eq!((second.len(), end), (5, None));
    let mut names: Vec<_> = first
        .into_iter()
        .chain(second)
        .map(|block| block.account)
        .collect();
    names.sort();
    names.dedup();
    assert_eq!(names.len(), count);
    assert_eq!(block::list(&database, at(2_000, None)).await.unwrap().0, []);
}
