//! What contacts and the address's own devices get while its home hangs or is lost.

use super::{Pass, assert_downloads, friend_at, partners, send, start};
use crate::support::eventually;
use crate::support::federation::users::{Owner, assert_error, in_chat};
use crate::support::federation::{ALPHA, BETA, GAMMA};
use crate::support::messenger::{request, with_peer};
use tim_catalogue::protocol::FILE_HOST_DOWN;
use tim_wire::extension::op;

#[tim_macros::scenario]
async fn standby_of_a_home_that_hangs_names_it_and_serves_the_files_that_it_has() {
    let mut net = partners(3);
    for site in [ALPHA, BETA, GAMMA] {
        net[site].enable_attachments("");
    }
    let (mut owner, mut alice) = start(&mut net).await;
    net.until_partner(BETA, ALPHA, "active").await;
    let mut bob = friend_at(&net, GAMMA, &mut alice).await;
    let pass = Pass::issue(&net, &mut owner, "laptop").await;
    let copied = send(&net[ALPHA], &mut alice, &bob.id, vec![1; 10]).await;
    bob.receive().await;
    net[BETA].until_files(1).await;
    // The copy is served only once the home has confirmed its hash.
    let has_copied = |_, metrics: &str| metrics.contains("\ntim_attachment_copy_attempts_total ");
    net[BETA].until(0, "/metrics", "done copying", has_copied).await;
    net.nothing_owed().await;
    let mut guest = pass.log_in(&net, BETA).await.unwrap();
    let status = guest.client.call(request(op::NETWORK)).await.network.unwrap();
    assert_eq!(status.unreachable, None);

    net.black_hole(ALPHA, BETA);
    let stranded = send(&net[ALPHA], &mut alice, &bob.id, vec![2; 10]).await;
    bob.receive().await;
    net.black_hole(ALPHA, GAMMA);
    assert_downloads(&net[GAMMA], &mut bob, &alice.id, &copied).await;
    let mut download = in_chat(op::DOWNLOAD, &alice.id);
    download.mid = stranded.mid;
    assert_error(bob.client.try_call(download).await.error, FILE_HOST_DOWN.code);
    let home = Some(vec![net.id(ALPHA).to_string()]);
    eventually("the standby names the home", async || {
        let status = guest.client.call(request(op::NETWORK)).await.network.unwrap();
        status.unreachable == home
    })
    .await;
}

#[tim_macros::scenario]
async fn invitation_that_names_a_lost_home_leads_to_the_standby() {
    let mut net = partners(3);
    net.configure(GAMMA, |settings| settings.bootstrap = vec![ALPHA, BETA]);
    let (_owner, alice) = start(&mut net).await;
    assert!(alice.invitation.contains(&net.id(ALPHA).to_string()));
    net.until(ALPHA, "the address is published", |status| {
        status["hosted"] == 1 && status["unpublished"] == 0
    })
    .await;
    net.until(GAMMA, "it knows the standby", |status| status["peers"] == 2)
        .await;
    net.kill(ALPHA);

    let mut bob = Owner::register(&net, GAMMA, "bob").await;
    let standby = net.id(BETA).to_string();
    eventually("the address is found", async || {
        let find = with_peer(op::FIND_ADDRESS, &alice.invitation);
        let found = bob.client.try_call(find).await.network;
        let hosts = found.and_then(|found| found.hosts).unwrap_or_default();
        hosts.iter().any(|host| host.id == standby)
    })
    .await;
}
