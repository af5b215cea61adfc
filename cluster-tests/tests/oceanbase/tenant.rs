//! The tenant of one test. The test creates only databases and accounts with a random prefix, and those are dropped at its end.

use oms_testbed::{Client, Server, ServerKind, ServerOptions};

use super::{recorder::StatementRecorder, shape_lists};
use crate::wording::MAY_BE_REFUSED;

/// `USER@TENANT@HOST:PORT` of an administrator; through ODP the tenant is `TENANT#CLUSTER`.
const ADDRESS: &str = "TESTBED_OCEANBASE";
const PASSWORD: &str = "TESTBED_OCEANBASE_PASSWORD";
/// Set if the shapes that the tenant accepts are to be recorded.
const RECORD: &str = "TESTBED_OCEANBASE_RECORD";
/// The part of `version()` that names the release whose shapes are recorded.
const RECORDED_RELEASE: &str = "OceanBase_CE-v4.2.1.";

/// The login of an administrator.
#[derive(Clone)]
struct AdminLogin {
    user: String,
    password: String,
    host: String,
    port: u16,
}

impl AdminLogin {
    fn parse(address: &str) -> Option<Self> {
        let (user, place) = address.rsplit_once('@')?;
        let (host, port) = place.rsplit_once(':')?;

        Some(Self {
            user: user.to_owned(),
            password: std::env::var(PASSWORD).unwrap_or_default(),
            host: host.to_owned(),
            port: port.parse().ok()?,
        })
    }

    fn of(server: &Server) -> Self {
        Self {
            user: server.user().to_owned(),
            password: server.password().to_owned(),
            host: server.host().to_owned(),
            port: server.port(),
        }
    }

    async fn connect(&self) -> Client {
        let connecting = Client::connect_to(&self.host, self.port, &self.user, &self.password);
        let mut client = connecting.await.unwrap();

        let patient = "SET ob_query_timeout = 300000000, ob_trx_timeout = 600000000";
        client.query_drop(patient).await.unwrap();
        client
    }
}

pub(super) struct Tenant {
    admin: AdminLogin,
    prefix: String,
    /// The password of the test's accounts.
    pub(super) password: String,
    recorder: Option<StatementRecorder>,
    seekdb: Option<Server>,
}

impl Tenant {
    /// The tenant that the environment names, or else a new seekdb.
    pub(super) async fn lease() -> Self {
        let (admin, seekdb) = match std::env::var(ADDRESS) {
            Ok(address) => (AdminLogin::parse(&address).expect("USER@TENANT@HOST:PORT"), None),
            Err(_) => {
                let starting = Server::start(ServerKind::SeekDb, ServerOptions::destination());
                let server = Box::pin(starting).await.unwrap();
                (AdminLogin::of(&server), Some(server))
            }
        };

        let records = std::env::var_os(RECORD).is_some();
        if records {
            let version = admin
                .connect()
                .await
                .query_one("SELECT version()")
                .await
                .unwrap()
                .unwrap();
            assert!(
                version.contains(RECORDED_RELEASE),
                "--record needs OceanBase CE 4.2.1, not {version}"
            );
        }
        let recorder = match records || seekdb.is_some() {
            true => Some(StatementRecorder::before(&admin.host, admin.port).await),
            false => None,
        };

        Self {
            admin,
            prefix: format!("omstest{:08x}", rand::random::<u32>()),
            password: format!("Aa1_{:016x}", rand::random::<u64>()),
            recorder,
            seekdb,
        }
    }

    /// Whether the environment has named it.
    pub(super) fn is_users(&self) -> bool {
        self.seekdb.is_none()
    }

    /// The name of one of the test's databases or accounts.
    pub(super) fn name(&self, name: &str) -> String {
        format!("{}_{name}", self.prefix)
    }

    /// The user name with which an account logs in.
    pub(super) fn login(&self, account: &str) -> String {
        match self.admin.user.split_once('@') {
            Some((_, tenant)) => format!("{account}@{tenant}"),
            None => account.to_owned(),
        }
    }

    /// `HOST:PORT` for omsnode.
    pub(super) fn address(&self) -> String {
        match &self.recorder {
            Some(recorder) => format!("127.0.0.1:{}", recorder.port),
            None => format!("{}:{}", self.admin.host, self.admin.port),
        }
    }

    /// A session of the administrator. Its statements are not recorded.
    pub(super) async fn client(&self) -> Client {
        self.admin.connect().await
    }

    /// A session of the administrator whose statements count as omsnode's.
    pub(super) async fn recorded_client(&self) -> Client {
        let mut login = self.admin.clone();
        if let Some(recorder) = &self.recorder {
            login.host = "127.0.0.1".to_owned();
            login.port = recorder.port;
        }
        login.connect().await
    }

    /// A session of one of the test's accounts.
    pub(super) async fn client_of(&self, account: &str) -> Client {
        let login = AdminLogin {
            user: self.login(account),
            password: self.password.clone(),
            ..self.admin.clone()
        };
        login.connect().await
    }

    /// Runs what `omsnode grants` has printed.
    pub(super) async fn grant(&self, printed: &str) {
        let mut client = self.client().await;
        let mut is_optional = false;
        for line in printed.lines() {
            if line.starts_with("--") {
                is_optional |= line.contains(MAY_BE_REFUSED);
            } else if let Err(error) = client.query_drop(line).await {
                assert!(is_optional, "{error}");
            }
        }
    }

    /// Ends a test that has passed: checks or records the shapes of omsnode's statements.
    pub(super) fn finish(&self) {
        let Some(recorder) = &self.recorder else { return };
        match self.seekdb {
            Some(_) => shape_lists::assert_listed(&recorder.shapes()),
            None => shape_lists::record(&recorder.shapes()),
        }
    }
}

/// Drops the databases and accounts whose names have this prefix.
async fn remove(admin: &AdminLogin, prefix: &str) {
    let mut client = admin.connect().await;
    client
        .query_drop("SET foreign_key_checks = 0, recyclebin = OFF")
        .await
        .unwrap();

    let databases = client
        .query_strings(&format!("SHOW DATABASES LIKE '{prefix}%'"))
        .await;
    for database in databases.unwrap() {
        client
            .query_drop(&format!("DROP DATABASE `{}`", database[0]))
            .await
            .unwrap();
    }

    let query = format!("SELECT user, host FROM mysql.user WHERE user LIKE '{prefix}%'");
    for account in client.query_strings(&query).await.unwrap() {
        client
            .query_drop(&format!("DROP USER '{}'@'{}'", account[0], account[1]))
            .await
            .unwrap();
    }
}

impl Drop for Tenant {
    fn drop(&mut self) {
        if self.seekdb.is_some() {
            return;
        }

        // The test's own runtime cannot be blocked on from here.
        let (admin, prefix) = (self.admin.clone(), self.prefix.clone());
        let removal = std::thread::spawn(move || {
            let runtime = tokio::runtime::Runtime::new().unwrap();
            runtime.block_on(remove(&admin, &prefix));
        });
        let is_removed = removal.join().is_ok();
        assert!(
            is_removed || std::thread::panicking(),
            "{}* may remain",
            self.prefix
        );
    }
}
