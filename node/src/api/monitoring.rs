//! The gRPC monitoring service: metrics history, diagnosis and alerts.

mod diagnose;
mod history;

use oms_core::{Failure, codes};
use oms_meta::operation;
use oms_proto::{
    meta::{AlertChannelRecord, change_operations::Change},
    v1::{
        Alert, AlertChannel, AlertChannelRequest, AlertLevel, AlertState, DeleteAlertChannelResponse,
        Diagnosis, GetHistoryRequest, History, ListAlertChannelsRequest, ListAlertChannelsResponse,
        ListAlertsRequest, ListAlertsResponse, ProjectRequest, PutAlertChannelRequest, SilenceAlertRequest,
        monitoring_service_server::MonitoringService,
    },
};
use tonic::{Request, Response, Status};

use super::{Backend, answer, forward::is_forwarded, operations::can_see, project};
use crate::{observability::alerts::NotificationChannel, security::access::Principal};

/// The monitoring service.
pub(crate) struct MonitoringApi(pub(crate) Backend);

impl MonitoringApi {
    async fn alerts(&self, r: ListAlertsRequest) -> Result<ListAlertsResponse, Failure> {
        let (caller, state) = (Principal::current()?, self.0.visible().await?);
        let project = match r.project.as_str() {
            "" => None,
            name => project::find(&state, name)?.public.as_ref(),
        };
        let wanted = |alert: &&Alert| {
            (r.all || alert.state() == AlertState::Firing)
                && project.is_none_or(|project| project.id == alert.project)
        };
        let alerts = state
            .alerts()
            .rev()
            .filter(wanted)
            .filter(|alert| can_see(&caller, &state, &alert.project));
        Ok(ListAlertsResponse {
            alerts: alerts.cloned().collect(),
        })
    }

    /// An alert that the caller sees.
    async fn alert(&self, id: u64) -> Result<Alert, Failure> {
        let (caller, state) = (Principal::current()?, self.0.visible().await?);
        let found = state
            .alerts()
            .find(|alert| alert.id == id && can_see(&caller, &state, &alert.project));
        found.cloned().ok_or_else(|| {
            Failure::new(
                codes::api::NOT_FOUND,
                format!("alert {id} does not exist; `omsnode alert list` shows those that fire"),
            )
        })
    }

    async fn silence(&self, r: SilenceAlertRequest) -> Result<Alert, Failure> {
        let id = self.alert(r.id).await?.id;
        self.0
            .metadata
            .propose(operation(Change::SilenceAlert(r)))
            .await?;
        self.alert(id).await
    }

    async fn channel(&self, name: &str) -> Result<AlertChannelRecord, Failure> {
        let state = self.0.metadata.latest().await?;
        let found = state
            .alert_channels()
            .find(|record| record.public.as_ref().is_some_and(|channel| channel.name == name));
        found.cloned().ok_or_else(|| {
            Failure::new(
                codes::api::NOT_FOUND,
                format!("alert channel {name:?} does not exist; `omsnode alert channel list` shows all"),
            )
        })
    }

    async fn put(&self, r: PutAlertChannelRequest) -> Result<AlertChannel, Failure> {
        let given = r.channel.unwrap_or_default();
        let name = given.name.clone();
        let record = NotificationChannel::new(given, &r.url, &r.secret)?.seal(&self.0.vault)?;
        self.0
            .metadata
            .propose(operation(Change::PutAlertChannel(record)))
            .await?;
        Ok(self.channel(&name).await?.public.unwrap_or_default())
    }

    async fn test(&self, name: &str) -> Result<AlertChannel, Failure> {
        let (record, now_ms) = (self.channel(name).await?, self.0.metadata.now_ms());
        let alert = Alert {
            event: "oms_test".to_owned(),
            level: AlertLevel::Low as i32,
            state: AlertState::Firing as i32,
            subject: format!("channel {name}"),
            message: "This is a test of the channel.".to_owned(),
            fired_at_ms: now_ms,
            ..Alert::default()
        };
        NotificationChannel::open(&record, &self.0.vault)?
            .send(&self.0.cluster_id, &[(alert, now_ms + 300_000)], now_ms)
            .await?;
        Ok(record.public.unwrap_or_default())
    }
}

#[tonic::async_trait]
impl MonitoringService for MonitoringApi {
    async fn get_history(&self, request: Request<GetHistoryRequest>) -> Result<Response<History>, Status> {
        answer(self.history(is_forwarded(&request), request.into_inner()).await)
    }

    async fn diagnose_project(
        &self,
        request: Request<ProjectRequest>,
    ) -> Result<Response<Diagnosis>, Status> {
        answer(self.diagnose(&request.get_ref().project).await)
    }

    async fn list_alerts(
        &self,
        request: Request<ListAlertsRequest>,
    ) -> Result<Response<ListAlertsResponse>, Status> {
        answer(self.alerts(request.into_inner()).await)
    }

    async fn silence_alert(&self, request: Request<SilenceAlertRequest>) -> Result<Response<Alert>, Status> {
        answer(self.silence(request.into_inner()).await)
    }

    async fn put_alert_channel(
        &self,
        request: Request<PutAlertChannelRequest>,
    ) -> Result<Response<AlertChannel>, Status> {
        answer(self.put(request.into_inner()).await)
    }

    async fn list_alert_channels(
        &self,
        _: Request<ListAlertChannelsRequest>,
    ) -> Result<Response<ListAlertChannelsResponse>, Status> {
        let state = self.0.metadata.latest().await;
        answer(state.map(|state| {
            ListAlertChannelsResponse {
                channels: state
                    .alert_channels()
                    .filter_map(|record| record.public.clone())
                    .collect(),
            }
        }))
    }

    async fn test_alert_channel(
        &self,
        request: Request<AlertChannelRequest>,
    ) -> Result<Response<AlertChannel>, Status> {
        answer(self.test(&request.get_ref().name).await)
    }

    async fn delete_alert_channel(
        &self,
        request: Request<AlertChannelRequest>,
    ) -> Result<Response<DeleteAlertChannelResponse>, Status> {
        let deleted = self
            .0
            .metadata
            .propose(operation(Change::DeleteAlertChannel(request.into_inner().name)))
            .await;
        answer(deleted.map(|_| DeleteAlertChannelResponse {}))
    }
}
