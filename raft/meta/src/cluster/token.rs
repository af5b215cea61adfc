//! Commands on join tokens, which admit nodes to the cluster.

use std::sync::Arc;

use oms_proto::{
    meta::{CreateToken, TokenRecord},
    v1::Token,
};
use oms_types::codes;

use crate::state::{CommandResult, MetaState, refuse};

/// The most tokens that can be usable at a time.
const MAX_TOKENS: usize = 100;
/// Expired tokens are remembered for a day, so that a late join is refused as expired.
const EXPIRED_RETENTION_MS: i64 = 86_400_000;
/// The most nodes that one token can admit.
const MAX_USES: u32 = 1000;
/// The most characters in the remarks.
const MAX_REMARKS: usize = 500;

impl MetaState {
    pub(crate) fn create_token(&mut self, now: i64, command: &CreateToken) -> CommandResult {
        let Some((record, public)) = command
            .token
            .as_ref()
            .and_then(|token| token.public.as_ref().map(|public| (token, public)))
            .filter(|(_, public)| !public.id.is_empty())
        else {
            return refuse(codes::api::INVALID_ARGUMENT, "the token is missing");
        };

        if public.expires_at_ms <= now {
            return refuse(codes::api::INVALID_ARGUMENT, "the token would be expired already");
        }
        if !(1..=MAX_USES).contains(&public.uses_left) || public.remarks.chars().count() > MAX_REMARKS {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                format!("a token has 1 to {MAX_USES} uses and remarks of at most {MAX_REMARKS} characters"),
            );
        }
        if self.tokens.contains_key(&public.id) {
            return refuse(codes::api::ALREADY_EXISTS, format!("token {} exists", public.id));
        }

        // Spent tokens are kept only to explain refusals.
        let is_spent = |record: &TokenRecord| {
            record
                .public
                .as_ref()
                .is_none_or(|public| public.expires_at_ms <= now || public.uses_left == 0)
        };
        if self.tokens.values().filter(|token| !is_spent(token)).count() >= MAX_TOKENS {
            return refuse(
                codes::cluster::TOO_MANY_TOKENS,
                format!("{MAX_TOKENS} tokens can be used now"),
            );
        }

        self.forget_expired(now);
        if self.tokens.len() >= MAX_TOKENS {
            Arc::make_mut(&mut self.tokens).retain(|_, token| !is_spent(token));
        }

        let mut record: TokenRecord = record.clone();
        if let Some(token) = record.public.as_mut() {
            token.created_at_ms = now;
        }
        Arc::make_mut(&mut self.tokens).insert(public.id.clone(), record);
        Ok(1)
    }

    pub(crate) fn revoke_token(&mut self, now: i64, id: &str) -> CommandResult {
        if !self.tokens.contains_key(id) {
            return refuse(
                codes::cluster::TOKEN_UNKNOWN,
                format!("token {id:?} does not exist"),
            );
        }
        Arc::make_mut(&mut self.tokens).remove(id);
        self.forget_expired(now);
        Ok(0)
    }

    /// Refuses a token that is unknown or expired, and returns its remaining uses.
    pub(crate) fn check_token(&self, now: i64, id: &str) -> CommandResult {
        let token = self.tokens.get(id).and_then(|token| token.public.as_ref());
        match token {
            None => refuse(
                codes::cluster::TOKEN_UNKNOWN,
                format!("token {id:?} is not known here"),
            ),
            Some(token) if token.expires_at_ms <= now => refuse(
                codes::cluster::TOKEN_EXPIRED,
                format!(
                    "token {id:?} expired {} s ago",
                    now.saturating_sub(token.expires_at_ms) / 1000
                ),
            ),
            Some(token) => Ok(u64::from(token.uses_left)),
        }
    }

    /// Counts one use of a token, or refuses a token that has none left.
    pub(crate) fn use_token(&mut self, now: i64, id: &str) -> CommandResult {
        if self.check_token(now, id)? == 0 {
            return refuse(
                codes::cluster::TOKEN_USED,
                format!("token {id:?} was used by other nodes"),
            );
        }
        let token = Arc::make_mut(&mut self.tokens).get_mut(id);
        if let Some(token) = token.and_then(|token| token.public.as_mut()) {
            token.uses_left = token.uses_left.saturating_sub(1);
        }
        self.forget_expired(now);
        Ok(0)
    }

    fn forget_expired(&mut self, now: i64) {
        let is_outdated = |token: &Token| token.expires_at_ms.saturating_add(EXPIRED_RETENTION_MS) <= now;
        let has_outdated = self
            .tokens
            .values()
            .any(|token| token.public.as_ref().is_none_or(is_outdated));
        if has_outdated {
            Arc::make_mut(&mut self.tokens).retain(|_, token| !token.public.as_ref().is_none_or(is_outdated));
        }
    }
}
