//! The first step: the URL of the provider's login page.

use super::flow::{self, Flow, random_text};
use super::provider::Provider;
use super::{Failure, Kind, SignOn, observed};
use crate::accounts::Requester;
use crate::accounts::input::parameters;
use serde::{Deserialize, Serialize};
use tim_core::device::credential::AccessVersion;
use tim_core::id::AccountId;
use tim_node_runtime::clock;
use tim_wire::TimAuth;

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Begin {
    provider: Option<String>,
    tenant: Option<String>,
    redirect_url: Option<String>,
    prompt: Option<Prompt>,
    link: Option<Proof>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Prompt {
    Login,
    None,
}

/// Proves the account to link: by its name and password, or by a recent sign-on.
#[derive(Deserialize)]
struct Proof {
    name: Option<String>,
    password: Option<String>,
    credential: Option<String>,
}

#[derive(Serialize)]
pub struct Begun {
    url: String,
    flow: String,
}

impl SignOn {
    /// Begins a sign-on. Only the holder of the returned flow can finish it.
    #[crate::boxed]
    pub async fn begin(&self, request: Begin, requester: Requester) -> Result<Begun, Failure> {
        observed(&self.runtime, "begin", begin(self, request, requester)).await
    }
}

#[crate::boxed]
async fn begin(sign_on: &SignOn, request: Begin, requester: Requester) -> Result<Begun, Failure> {
    let begun_ms = clock::wall_ms();
    let tenant = request.tenant.unwrap_or_default();
    let provider = sign_on
        .providers
        .named(&tenant, &request.provider.unwrap_or_default())?;
    let config = &provider.config;
    let redirect_url = request
        .redirect_url
        .unwrap_or_else(|| config.redirect_url.clone());
    if !config.allows_redirect(&redirect_url) {
        let detail = "redirectUrl: not one of the provider's redirect URLs";
        return Err(Failure::of_setting(
            Kind::Invalid,
            config,
            "app_redirect_urls",
            detail,
        ));
    }
    provider.discover().await?;
    let link = match request.link {
        Some(proof) => Some(prove(sign_on, proof, tenant, requester).await?),
        None => None,
    };
    let mut flow = new_flow(provider, redirect_url, request.prompt, begun_ms);
    flow.is_fresh |= link.is_some();
    flow.link = link;
    hand_out(sign_on, provider, &flow).await
}

pub(super) fn new_flow(
    provider: &Provider,
    redirect_url: String,
    prompt: Option<Prompt>,
    begun_ms: i64,
) -> Flow {
    Flow {
        provider: provider.key,
        redirect_url,
        state: random_text(),
        nonce: random_text(),
        verifier: random_text(),
        begun_ms,
        is_fresh: prompt.map_or_else(|| provider.always_prompts(), |prompt| prompt == Prompt::Login),
        is_silent: prompt == Some(Prompt::None),
        link: None,
    }
}

#[crate::boxed]
pub(super) async fn hand_out(sign_on: &SignOn, provider: &Provider, flow: &Flow) -> Result<Begun, Failure> {
    let encrypted = sign_on.providers.secrets.encrypt(flow::CONTEXT, flow);
    Ok(Begun {
        url: provider.authorization_url(&provider.discover().await?.metadata, flow)?,
        flow: encrypted.ok_or_else(|| parameters("the request cannot be encoded"))?,
    })
}

#[crate::boxed]
async fn prove(
    sign_on: &SignOn,
    proof: Proof,
    tenant: String,
    requester: Requester,
) -> Result<(AccountId, AccessVersion), Failure> {
    let wrong = || {
        let detail = "link: the name or password is wrong, or the credential is not that of a recent sign-on";
        Failure::new(Kind::WrongPassword, detail)
    };
    // A link would outlast the decisions of an external user system.
    sign_on.users.refuse_changes()?;
    let account = match &proof.credential {
        Some(credential) => sign_on.recently_signed_on(credential, requester).await?,
        None => {
            let domain = Some(tenant).filter(|tenant| !tenant.is_empty());
            let auth = TimAuth {
                name: proof.name,
                pwd: proof.password,
                domain,
                ..TimAuth::default()
            };
            sign_on
                .passwords
                .verify(&auth, requester)
                .await?
                .map(|verified| verified.account)
        }
    };
    let account = account.ok_or_else(wrong)?;
    sign_on.records.check_access(&account).await?;
    let access = sign_on.runtime.databases.device_access(&account).await?;
    Ok((account, access.ok_or_else(wrong)?.version))
}
