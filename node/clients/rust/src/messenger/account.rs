//! Account lookup, device credentials, push registration and account deletion.

use tim_wire::ErrorCode;
use tim_wire::extension::{TimPush, TimRequest, op};

use super::{ExpiringToken, request};
use crate::driver::Order;
use crate::{Client, RequestError};

impl Client {
    /// Returns the ID of the account with exactly this login name. `domain` defaults to this account's.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn find_account(
        &self,
        name: &str,
        domain: Option<&str>,
    ) -> Result<Option<String>, RequestError> {
        let request = TimRequest {
            name: Some(name.to_owned()),
            domain: domain.map(str::to_owned),
            ..request(op::FIND_ACCOUNT)
        };
        match self.call(request).await {
            Err(RequestError::Rejected(why)) if why.code() == Some(ErrorCode::NotExist) => Ok(None),
            response => Ok(response?.account),
        }
    }

    /// Returns a secret for [`MessengerOptions::credential`](super::MessengerOptions::credential), which
    /// replaces the device's previous one. It is valid until it expires, the device is removed or the
    /// password changes.
    ///
    /// # Errors
    /// As [`Self::call`]: the session must have a device ID, and have logged in with the password.
    pub async fn create_device_credential(&self) -> Result<ExpiringToken, RequestError> {
        ExpiringToken::of(self.call(request(op::DEVICE_CREDENTIAL)).await?)
    }

    /// Returns whether an administrator has set a password that the user should replace. Ask after a login
    /// with a password.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn has_temporary_password(&self) -> Result<bool, RequestError> {
        let info = self.call(request(op::INFO)).await?;
        Ok(info.temporary_password == Some(true))
    }

    /// Returns the push providers that the server is configured for.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn push_providers(&self) -> Result<TimPush, RequestError> {
        Ok(self.call(request(op::INFO)).await?.push.unwrap_or_default())
    }

    /// Registers this device for push notifications, or renews its registration. Call it after each login.
    /// `provider` is `web`, `apns` or `fcm`, and `address` is the endpoint or token that the provider has
    /// issued. The client repeats it after a [rewind](super::Update::Rewind).
    ///
    /// # Errors
    /// As [`Self::call`]: `TIM-P121` if the provider is not configured, and `TIM-P122` if the address is
    /// refused.
    pub async fn register_push(&self, provider: &str, address: &str) -> Result<(), RequestError> {
        let request = TimRequest {
            provider: Some(provider.to_owned()),
            address: Some(address.to_owned()),
            ..request(op::REGISTER_PUSH)
        };
        self.call(request.clone()).await?;
        self.keep_push(request).await
    }

    /// Deletes this device's push registration.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn unregister_push(&self) -> Result<(), RequestError> {
        // First, so that a rewind cannot bring the registration back meanwhile.
        self.keep_push(request(op::UNREGISTER_PUSH)).await?;
        self.call(request(op::UNREGISTER_PUSH)).await.map(drop)
    }

    async fn keep_push(&self, request: TimRequest) -> Result<(), RequestError> {
        let (id, frame) = self.request_frame(request)?;
        self.order(Order::KeepPush { id, frame }).await
    }

    /// Deletes this account and the messages that it has sent, and ends its sessions. It takes the login's
    /// name and password. [`Encryption::delete_account`](crate::encryption::Encryption::delete_account) also
    /// deletes its mailboxes.
    ///
    /// # Errors
    /// As [`Self::call`]: 4105 if the password is wrong.
    pub async fn delete_account(&self, name: &str, password: &str) -> Result<(), RequestError> {
        let request = TimRequest {
            name: Some(name.to_owned()),
            password: Some(password.to_owned()),
            ..request(op::DELETE_ACCOUNT)
        };
        self.call(request).await.map(drop)
    }
}
