//! The HTTP ports of a member, and the tasks that follow the files behind them.

use std::sync::Arc;

use anyhow::Context;
use axum::Router;
use clicktally_api::access::gate::Gate;
use clicktally_api::access::request_log::RequestLog;
use clicktally_api::access::source::Sources;
use clicktally_api::{ApiState, public_and_admin_routers, router};
use clicktally_listener::bind;
use clicktally_proto::clock::Clock;
use clicktally_runtime::halts::Part;
use clicktally_stream::cluster::member::Member;
use futures::future::try_join_all;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::config::{AdminSection, Config, NodeSection};
use crate::interface::{
    AccessPaths, AccessWatch, CertificateWatch, ClientLimits, FileFollower, FollowedFiles, IssuerKeys, serve,
};

pub(super) struct HttpPorts {
    public: Port,
    admin: Option<Port>,
}

struct Port {
    listener: TcpListener,
    files: Option<CertificateWatch>,
    limits: ClientLimits,
}

impl HttpPorts {
    /// # Errors
    /// An address is in use, or a certificate cannot be used.
    pub(super) async fn open(config: &Config) -> anyhow::Result<HttpPorts> {
        let NodeSection { http_listen, tls_certificate, tls_key, tls_version_min, .. } = &config.node;
        let mut public = Port {
            listener: bind("node.http_listen", http_listen).await?,
            files: CertificateWatch::open(tls_certificate, tls_key)?,
            limits: ClientLimits::behind(config.capture.trusted_proxies),
        };
        if let Some(files) = public.files.as_mut().filter(|_| tls_version_min == "1.2") {
            files.allow_tls_1_2()?;
        }
        let AdminSection { listen, tls_ca, tls_certificate, tls_key } = &config.admin;
        if listen.is_empty() {
            return Ok(HttpPorts { public, admin: None });
        }
        let admin = Port {
            listener: bind("admin.listen", listen).await?,
            files: Some(CertificateWatch::mutual(tls_certificate, tls_key, tls_ca).context("[admin]")?),
            limits: ClientLimits::behind(0),
        };
        Ok(HttpPorts { public, admin: Some(admin) })
    }

    /// Answers until the member stops. The result turns true after the last answer.
    pub(super) fn serve(self, member: &mut Member, state: ApiState) -> watch::Receiver<bool> {
        let record = state.request_log.clone();
        let link_queue = Arc::clone(&state.link_queue);
        let answer = |Port { listener, files, limits }: Port, part: Part, router: Router| {
            let certificate = files.as_ref().map(CertificateWatch::certificate);
            if let Some(files) = files {
                follow_files(member, part, files, &record);
            }
            serve(listener, certificate, router, limits, member.stopped())
        };
        let served = match self.admin {
            None => vec![answer(self.public, Part::Certificate, router(state))],
            Some(admin) => {
                let (for_all, for_operators) = public_and_admin_routers(state);
                vec![
                    answer(self.public, Part::Certificate, for_all),
                    answer(admin, Part::AdminCertificate, for_operators),
                ]
            }
        };
        let (halts, (end, has_ended)) = (member.halts(), watch::channel(false));
        member.spawn(Part::HttpInterface, async move {
            if let Err(error) = try_join_all(served).await {
                halts.halted(Part::HttpInterface, &error);
            }
            link_queue.until_written().await;
            end.send_replace(true);
        });
        has_ended
    }
}

pub(super) fn sources_of(config: &Config) -> Sources {
    let (open, named): (Vec<_>, Vec<_>) = config.sources.iter().partition(|source| source.is_open());
    let sources = Sources::new(named.into_iter().map(|source| (source.token.clone(), source.name.clone())).collect());
    if open.is_empty() { sources } else { sources.open_to(config.capture.allowed_origins.clone()) }
}

/// `None` without an access file.
pub(super) async fn open_gate(
    member: &Member,
    config: &Config,
    clock: &Arc<dyn Clock>,
    record: &RequestLog,
) -> anyhow::Result<Option<Arc<Gate>>> {
    if config.access.file.is_empty() {
        return Ok(None);
    }
    let paths = AccessPaths { file: config.access.file.clone().into(), copies: config.node.data_dir.clone() };
    let keys = IssuerKeys::open(paths.clone(), Arc::clone(clock), &member.halts()).await?;
    member.jobs().start(keys);
    let access = AccessWatch::open(paths, Arc::clone(clock))?;
    let gate = access.gate();
    follow_files(member, Part::AccessFile, access, record);
    Ok(Some(gate))
}

pub(super) fn follow_files(member: &Member, part: Part, files: impl FollowedFiles + 'static, record: &RequestLog) {
    member.jobs().start(FileFollower { part, files: Box::new(files), record: record.clone() });
}
