//! The gRPC access service: logins, users, departments and API keys.

use std::time::Duration;

use oms_core::{Failure, codes};
use oms_meta::{MetaState, Parameter, operation};
use oms_proto::{
    meta::{ApiKeyRecord, SetPasswordHash, UserRecord, change_operations::Change},
    v1::{
        ApiKey, ApiKeyKind, CreateApiKeyRequest, CreateApiKeyResponse, CreateUserRequest, DeleteUserRequest,
        DeleteUserResponse, DepartmentRequest, GetIdentityRequest, ListApiKeysRequest, ListApiKeysResponse,
        ListDepartmentsRequest, ListDepartmentsResponse, ListUsersRequest, ListUsersResponse, LoginRequest,
        LogoutRequest, LogoutResponse, RevokeApiKeyRequest, RevokeApiKeyResponse, Role, SetPasswordRequest,
        UpdateUserRequest, User, access_service_server::AccessService,
    },
};
use tonic::{Request, Response, Status};

use super::{Backend, answer};
use crate::{
    http::LoginCookie,
    security::{
        access::{CallAudit, Principal, digest, hash_password, new_token, random},
        trust::{ClusterAuthority, client_credentials},
    },
};

const YEAR_SECONDS: u64 = 365 * 86_400;

/// The access service.
pub(crate) struct AccessApi(pub(crate) Backend);

/// A user that the caller sees.
fn find(state: &MetaState, caller: &Principal, name: &str) -> Result<User, Failure> {
    let user = state.user(name).and_then(|record| record.public.clone());
    let seen = user.filter(|user| caller.scope().covers(&user.name, &user.department));
    seen.ok_or_else(|| {
        Failure::new(
            codes::api::NOT_FOUND,
            format!("user {name:?} does not exist; `omsnode user list` shows all"),
        )
    })
}

fn check_administers(caller: &Principal, user: &User) -> Result<(), Failure> {
    match caller.administers(user) {
        true => Ok(()),
        false => Err(Failure::new(
            codes::api::PERMISSION_DENIED,
            "root administers all users, and admin those of the roles admin_viewer and user in the own department",
        )),
    }
}

impl AccessApi {
    async fn change(&self, change: Change) -> Result<(), Failure> {
        self.0.metadata.propose(operation(change)).await.map(drop)
    }

    async fn stored(&self, name: &str) -> Result<User, Failure> {
        find(&*self.0.metadata.latest().await?, &Principal::current()?, name)
    }

    /// The caller if the name is empty or the caller's, else a user that the caller administers.
    async fn self_or_administered(&self, name: &str) -> Result<User, Failure> {
        let caller = Principal::current()?;
        if name.is_empty() && !caller.is_user() {
            return Err(Failure::new(
                codes::api::INVALID_ARGUMENT,
                "name a user: the caller is none",
            ));
        }
        let user = self
            .stored(if name.is_empty() { &caller.user.name } else { name })
            .await?;
        if user.name != caller.user.name {
            check_administers(&caller, &user)?;
        }
        Ok(user)
    }

    async fn issue(
        &self,
        user: &str,
        kind: ApiKeyKind,
        seconds: u64,
        remarks: String,
    ) -> Result<CreateApiKeyResponse, Failure> {
        let (id, now_ms) = (
            format!("{:016x}", u64::from_be_bytes(random()?)),
            self.0.metadata.now_ms(),
        );
        let (secret, shown) = match kind {
            ApiKeyKind::Certificate => client_credentials(
                &ClusterAuthority::new(&self.0.cluster_id, self.0.vault.expose())?,
                user,
                Duration::from_secs(seconds),
            )?,
            _ => new_token(&id).map(|token| (token.clone(), token.into_bytes()))?,
        };
        let key = ApiKey {
            id,
            user: user.to_owned(),
            kind: kind as i32,
            created_at_ms: now_ms,
            expires_at_ms: now_ms.saturating_add_unsigned(seconds * 1_000),
            remarks,
        };
        self.change(Change::CreateApiKey(ApiKeyRecord {
            public: Some(key.clone()),
            digest: digest(&shown),
        }))
        .await?;
        Ok(CreateApiKeyResponse {
            key: Some(key),
            secret,
        })
    }

    async fn log_in(&self, r: LoginRequest) -> Result<CreateApiKeyResponse, Failure> {
        // The token is its own session: it counts only on this machine, as it does without a login.
        if r.name == "local" && self.0.authentication.is_local_token(&r.password) {
            return Ok(CreateApiKeyResponse {
                secret: r.password.trim().to_owned(),
                ..CreateApiKeyResponse::default()
            });
        }

        let address = Principal::current()?.address;
        let user = self
            .0
            .authentication
            .check_password(&r.name, &r.password, address)
            .await?;
        let seconds = self.0.metadata.state()?.parameter(Parameter::SessionHours) * 3_600;
        let issued = self
            .issue(&user.name, ApiKeyKind::Login, seconds, String::new())
            .await?;
        CallAudit::new(
            &self.0.metadata,
            &Principal { user, address },
            "Login",
            String::new(),
        )
        .end("ok")
        .await;
        Ok(issued)
    }

    async fn log_out(&self, token: &str) -> Result<LogoutResponse, Failure> {
        let (state, digest) = (self.0.metadata.latest().await?, digest(token.as_bytes()));
        let key = state
            .api_keys()
            .find(|record| record.digest == digest)
            .and_then(|record| record.public.as_ref());
        if let Some(key) = key.filter(|key| key.kind() == ApiKeyKind::Login) {
            self.change(Change::RevokeApiKey(key.id.clone())).await?;
        }
        Ok(LogoutResponse {})
    }

    async fn create(&self, r: CreateUserRequest) -> Result<User, Failure> {
        let (caller, mut user) = (Principal::current()?, r.user.unwrap_or_default());
        if user.department.is_empty() {
            user.department.clone_from(&caller.user.department);
        }
        check_administers(&caller, &user)?;
        let name = user.name.clone();
        self.change(Change::CreateUser(UserRecord {
            public: Some(user),
            password_hash: hash_password(r.password).await?,
            failed_logins: 0,
        }))
        .await?;
        self.stored(&name).await
    }

    async fn update(&self, r: UpdateUserRequest) -> Result<User, Failure> {
        let (caller, old) = (Principal::current()?, self.stored(&r.name).await?);
        let role = if r.role() == Role::Unspecified {
            old.role
        } else {
            r.role
        };
        let new = User {
            role,
            department: r.department.clone().unwrap_or_else(|| old.department.clone()),
            ..User::default()
        };
        check_administers(&caller, &old)?;
        check_administers(&caller, &new)?;
        self.change(Change::UpdateUser(r)).await?;
        self.stored(&old.name).await
    }

    async fn replace_password(&self, r: SetPasswordRequest) -> Result<User, Failure> {
        let (caller, user) = (Principal::current()?, self.self_or_administered(&r.name).await?);
        if user.name == caller.user.name {
            self.0
                .authentication
                .check_password(&user.name, &r.old_password, caller.address)
                .await?;
        }
        self.change(Change::SetPasswordHash(SetPasswordHash {
            user: user.name.clone(),
            password_hash: hash_password(r.password).await?,
        }))
        .await?;
        self.stored(&user.name).await
    }

    async fn departments(&self, change: Option<Change>) -> Result<ListDepartmentsResponse, Failure> {
        if let Some(change) = change {
            self.change(change).await?;
        }
        Ok(ListDepartmentsResponse {
            departments: self
                .0
                .metadata
                .latest()
                .await?
                .departments()
                .map(str::to_owned)
                .collect(),
        })
    }

    async fn create_key(&self, r: CreateApiKeyRequest) -> Result<CreateApiKeyResponse, Failure> {
        let invalid = |message: &str| Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
        let kind = match r.kind() {
            ApiKeyKind::Login => return invalid("a key of the kind login comes from a login"),
            ApiKeyKind::Unspecified => ApiKeyKind::Token,
            kind => kind,
        };
        let seconds = if r.valid_seconds == 0 {
            YEAR_SECONDS
        } else {
            r.valid_seconds
        };
        if seconds > 10 * YEAR_SECONDS {
            return invalid("a key is valid for at most ten years");
        }
        self.issue(
            &self.self_or_administered(&r.user).await?.name,
            kind,
            seconds,
            r.remarks,
        )
        .await
    }

    async fn keys(&self) -> Result<Vec<ApiKey>, Failure> {
        let (caller, state) = (Principal::current()?, self.0.metadata.latest().await?);
        let is_theirs = |key: &ApiKey| {
            key.user == caller.user.name
                || state
                    .user(&key.user)
                    .and_then(|r| r.public.as_ref())
                    .is_some_and(|user| caller.administers(user))
        };
        Ok(state
            .api_keys()
            .filter_map(|record| record.public.clone())
            .filter(is_theirs)
            .collect())
    }

    async fn revoke(&self, id: String) -> Result<RevokeApiKeyResponse, Failure> {
        if self.keys().await?.iter().all(|key| key.id != id) {
            return Err(Failure::new(
                codes::api::NOT_FOUND,
                format!("API key {id:?} does not exist; `omsnode api-key list` shows all"),
            ));
        }
        self.change(Change::RevokeApiKey(id))
            .await
            .map(|()| RevokeApiKeyResponse {})
    }
}

#[tonic::async_trait]
impl AccessService for AccessApi {
    async fn login(&self, request: Request<LoginRequest>) -> Result<Response<CreateApiKeyResponse>, Status> {
        let cookie = request.extensions().get::<LoginCookie>().cloned();
        let mut response = answer(self.log_in(request.into_inner()).await)?;
        if let Some(cookie) = cookie {
            // No script of the page ever has the token.
            let token = std::mem::take(&mut response.get_mut().secret);
            cookie.set(&token, response.metadata_mut());
        }
        Ok(response)
    }

    async fn logout(&self, request: Request<LogoutRequest>) -> Result<Response<LogoutResponse>, Status> {
        let shown = request
            .metadata()
            .get("authorization")
            .and_then(|value| value.to_str().ok());
        let token = shown
            .and_then(|shown| shown.split_once(' '))
            .map(|(_, token)| token.trim());
        let mut response = answer(self.log_out(token.unwrap_or_default()).await)?;
        if let Some(cookie) = request.extensions().get::<LoginCookie>() {
            cookie.remove(response.metadata_mut());
        }
        Ok(response)
    }

    async fn get_identity(&self, _: Request<GetIdentityRequest>) -> Result<Response<User>, Status> {
        answer(Principal::current().map(|caller| caller.user))
    }

    async fn create_user(&self, request: Request<CreateUserRequest>) -> Result<Response<User>, Status> {
        answer(self.create(request.into_inner()).await)
    }

    async fn list_users(&self, _: Request<ListUsersRequest>) -> Result<Response<ListUsersResponse>, Status> {
        let listing = async {
            let (scope, state) = (Principal::current()?.scope(), self.0.metadata.latest().await?);
            Ok(ListUsersResponse {
                users: state
                    .users()
                    .filter(|user| scope.covers(&user.name, &user.department))
                    .cloned()
                    .collect(),
            })
        };
        answer(listing.await)
    }

    async fn update_user(&self, request: Request<UpdateUserRequest>) -> Result<Response<User>, Status> {
        answer(self.update(request.into_inner()).await)
    }

    async fn set_password(&self, request: Request<SetPasswordRequest>) -> Result<Response<User>, Status> {
        answer(self.replace_password(request.into_inner()).await)
    }

    async fn delete_user(
        &self,
        request: Request<DeleteUserRequest>,
    ) -> Result<Response<DeleteUserResponse>, Status> {
        let deleting = async {
            let user = self.stored(&request.get_ref().name).await?;
            check_administers(&Principal::current()?, &user)?;
            self.change(Change::DeleteUser(user.name))
                .await
                .map(|()| DeleteUserResponse {})
        };
        answer(deleting.await)
    }

    async fn create_department(
        &self,
        request: Request<DepartmentRequest>,
    ) -> Result<Response<ListDepartmentsResponse>, Status> {
        answer(
            self.departments(Some(Change::CreateDepartment(request.into_inner().name)))
                .await,
        )
    }

    async fn list_departments(
        &self,
        _: Request<ListDepartmentsRequest>,
    ) -> Result<Response<ListDepartmentsResponse>, Status> {
        answer(self.departments(None).await)
    }

    async fn delete_department(
        &self,
        request: Request<DepartmentRequest>,
    ) -> Result<Response<ListDepartmentsResponse>, Status> {
        answer(
            self.departments(Some(Change::DeleteDepartment(request.into_inner().name)))
                .await,
        )
    }

    async fn create_api_key(
        &self,
        request: Request<CreateApiKeyRequest>,
    ) -> Result<Response<CreateApiKeyResponse>, Status> {
        answer(self.create_key(request.into_inner()).await)
    }

    async fn list_api_keys(
        &self,
        _: Request<ListApiKeysRequest>,
    ) -> Result<Response<ListApiKeysResponse>, Status> {
        answer(self.keys().await.map(|keys| ListApiKeysResponse { keys }))
    }

    async fn revoke_api_key(
        &self,
        request: Request<RevokeApiKeyRequest>,
    ) -> Result<Response<RevokeApiKeyResponse>, Status> {
        answer(self.revoke(request.into_inner().id).await)
    }
}
