//! Every withdrawal against every grant, with the default settings and a backend's JWTs. Each follows its
//! grants within the same second, and is checked as soon as its request has returned.

use super::grants::{Grant, Held, Owner, PASSWORD};
use super::ways::removal;
use crate::support::administered::Administered;
use crate::support::provider::text;
use crate::support::{TestCluster, backend};
use futures::future::join_all;
use serde_json::{Value, json};
use tim_test_support::push::PushReceiver;

const NEW_PASSWORD: &str = "the second secret";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Withdrawal {
    ForcedLogout,
    Ban,
    LiftedBan,
    PasswordReset,
    PasswordChange,
    RemovalByAdministrator,
    RemovalByDevice,
    Deletion,
}

impl Withdrawal {
    const ALL: [Self; 8] = [
        Self::ForcedLogout,
        Self::Ban,
        Self::LiftedBan,
        Self::PasswordReset,
        Self::PasswordChange,
        Self::RemovalByAdministrator,
        Self::RemovalByDevice,
        Self::Deletion,
    ];

    /// Whether the user can log in afterwards.
    fn lets_user_return(self) -> bool {
        !matches!(self, Self::Ban | Self::Deletion)
    }

    /// A user knows the password by heart, so only its change or the end of all logins withdraws it.
    fn spares(self, grant: Grant) -> bool {
        let changes_password = matches!(self, Self::PasswordReset | Self::PasswordChange);
        grant == Grant::Password && self.lets_user_return() && !changes_password
    }

    /// Withdraws access on node 0.
    #[tim_macros::boxed]
    async fn apply(self, owner: &Owner<'_>) {
        let delete = async |path: &str| drop(owner.admin("DELETE", path, Value::Null).await);
        let put = async |path: &str, body| drop(owner.admin("PUT", path, body).await);
        match self {
            Self::ForcedLogout => delete("/sessions").await,
            Self::Ban => put("/block", json!({"seconds": 3_600})).await,
            Self::LiftedBan => {
                put("/block", json!({"seconds": 3_600})).await;
                delete("/block").await;
            }
            Self::PasswordReset => put("/password", json!({"password": NEW_PASSWORD})).await,
            Self::PasswordChange => {
                let mut session = owner.session(0, "other").await;
                session.change_password(PASSWORD, NEW_PASSWORD).await;
            }
            Self::RemovalByAdministrator => {
                for grant in Grant::ALL {
                    delete(&format!("/devices/{}", grant.device())).await;
                }
            }
            Self::RemovalByDevice => {
                let mut session = owner.session(0, "other").await;
                for grant in Grant::ALL {
                    session.call(removal(&grant.device())).await;
                }
            }
            Self::Deletion => delete("").await,
        }
    }
}

#[tim_macros::scenario]
async fn no_grant_survives_a_forced_logout() {
    Box::pin(check_all(&[Withdrawal::ForcedLogout])).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn no_grant_survives_a_withdrawal() {
    Box::pin(check_all(&Withdrawal::ALL)).await;
}

async fn check_all(withdrawals: &[Withdrawal]) {
    let push = Box::pin(PushReceiver::start()).await.unwrap();
    let cluster = TestCluster::prepare(2, &["d0", "d1"]).with_attachments("");
    let sections = format!("[security]\n{}\n", push.config());
    let it = Box::pin(backend::start_on(cluster, &sections)).await;
    let endpoint = push.endpoint("phone");
    // At the same time, because each withdrawal waits for the end of its second.
    let mut checks = Vec::new();
    for withdrawal in withdrawals {
        checks.push(check(&it, *withdrawal, &endpoint));
    }
    let differences = join_all(checks).await.concat();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Returns the grants on which a withdrawal has the wrong effect.
#[tim_macros::boxed]
async fn check(it: &Administered, withdrawal: Withdrawal, endpoint: &str) -> Vec<String> {
    let name = format!("{withdrawal:?}");
    let created = json!({"name": name, "password": PASSWORD});
    let account = text(&it.must("POST", "/accounts", created).await, "account");
    let owner = Owner { it, name, account };
    // A JWT login locks any other password.
    owner
        .admin("PUT", "/password", json!({"password": PASSWORD}))
        .await;

    let mut grants = Vec::new();
    for grant in Grant::ALL {
        let mut held = owner.obtain(grant, endpoint).await;
        for node in [0, 1] {
            assert!(owner.works(&mut held, node).await, "{grant:?} on node {node}");
        }
        grants.push((grant, held));
    }
    let last_jwt = Held::Login(Box::new(owner.jwt(&Grant::Jwt.device())));
    grants.insert(0, (Grant::Jwt, last_jwt));

    withdrawal.apply(&owner).await;
    let mut fresh = Held::Login(Box::new(owner.jwt("new")));
    let mut differences = Vec::new();
    for node in [1, 0] {
        for (grant, held) in &mut grants {
            let works = owner.works(held, node).await;
            if works != withdrawal.spares(*grant) {
                differences.push(format!(
                    "{withdrawal:?}, {grant:?} on node {node}: works = {works}"
                ));
            }
        }
    }
    if owner.works(&mut fresh, 1).await != withdrawal.lets_user_return() {
        differences.push(format!("{withdrawal:?}: a new JWT has the wrong result"));
    }
    differences
}
