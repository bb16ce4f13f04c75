//! A small web server that shows the runs in a folder.
//!
//! It writes only the index of runs. There is no authentication: it listens on loopback by default,
//! and `guard` rejects DNS rebinding.

mod guard;
mod runs;
mod table;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode, Uri};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::index::{Found, Progress};
use guard::Guard;
use table::Table;

/// The pause between scans of the folder is at least `FRESH`, and at least `REST` times the
/// duration of the last scan.
const FRESH: Duration = Duration::from_secs(2);
const REST: u32 = 9;
/// How long a request for the list of runs waits for the initial indexing. After this time, the
/// server responds with a progress page.
const FIRST_INDEX: Duration = Duration::from_millis(800);
/// The refresh interval of the progress page, in seconds.
const AGAIN_S: u32 = 1;
/// The timeout for reading a request.
const REQUEST: Duration = Duration::from_secs(10);

/// Headers of every response. They prevent other sites from framing or reading the response.
const HEADERS: [(HeaderName, &str); 5] = [
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
    (header::CACHE_CONTROL, "no-store"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
];

/// A response: its status, its page, and an optional refresh interval in seconds.
pub struct Page {
    status: StatusCode,
    text: String,
    again_after: Option<u32>,
}

impl Page {
    fn of(status: StatusCode, text: String) -> Page {
        Page { status, text, again_after: None }
    }
}

/// The runs of the folder, or the error of indexing them.
type Known = Result<Arc<Table>, String>;

/// The served folder and its cached list of runs.
pub struct Server {
    folder: PathBuf,
    /// `None` until the folder has been read for the first time.
    known: watch::Sender<Option<Known>>,
    progress: Progress,
    guard: Guard,
}

impl Server {
    /// A server for this folder. Indexing begins when it starts to serve.
    ///
    /// # Errors
    /// There is no such folder.
    pub fn new(folder: &Path, address: SocketAddr) -> Result<Server, String> {
        let real = folder.canonicalize().and_then(|real| std::fs::read_dir(&real).map(|_| real));
        let folder = real.map_err(|error| format!("{}: {error}", results::shown(folder)))?;
        let (known, _) = watch::channel(None);
        Ok(Server { folder, known, progress: Progress::default(), guard: Guard::new(address) })
    }

    /// Serves until the future is dropped.
    ///
    /// # Errors
    /// The listener fails to accept connections.
    pub async fn serve(self: Arc<Self>, listener: TcpListener) -> std::io::Result<()> {
        let server = Arc::clone(&self);
        let refresh = tokio::spawn(async move { server.refresh().await });
        let _refresh = AbortOnDrop(refresh);
        loop {
            let (stream, _) = listener.accept().await?;
            let server = Arc::clone(&self);
            tokio::spawn(async move {
                let answer = service_fn(move |request: Request<Incoming>| {
                    let server = Arc::clone(&server);
                    async move { Ok::<_, std::convert::Infallible>(server.answer(&request).await) }
                });
                let mut http = hyper::server::conn::http1::Builder::new();
                http.timer(TokioTimer::new()).header_read_timeout(REQUEST);
                // A client's disconnect is not an error.
                let _ = http.serve_connection(TokioIo::new(stream), answer).await;
            });
        }
    }

    /// Rescans the folder periodically.
    async fn refresh(self: Arc<Self>) {
        let mut last = None;
        loop {
            let began = Instant::now();
            let server = Arc::clone(&self);
            let read = tokio::task::spawn_blocking(move || server.look(last)).await;
            last = read.unwrap_or_default();
            tokio::time::sleep(FRESH.max(began.elapsed() * REST)).await;
        }
    }

    /// Scans the folder, indexes the changes since the scan `last`, and returns the new scan.
    fn look(&self, last: Option<Found>) -> Option<Found> {
        let found = Found::in_folder(&self.folder);
        if found.as_ref().ok() == last.as_ref() && last.is_some() {
            return last;
        }
        let table = found.as_ref().map_err(String::clone);
        let table = table.and_then(|found| Table::of(found, &self.progress).map(Arc::new));
        // If indexing failed, do not return this scan, so that the next scan indexes the folder
        // again.
        let is_read = table.is_ok();
        self.known.send_replace(Some(table));
        found.ok().filter(|_| is_read)
    }

    /// The table of runs, or else a progress or error page.
    async fn table(&self) -> Result<Arc<Table>, Page> {
        let mut known = self.known.subscribe();
        let read = tokio::time::timeout(FIRST_INDEX, known.wait_for(Option::is_some)).await;
        match read.ok().and_then(Result::ok).and_then(|known| known.clone()) {
            Some(Ok(table)) => Ok(table),
            Some(Err(why)) => {
                Err(Page::of(StatusCode::INTERNAL_SERVER_ERROR, report::folder::message(&why)))
            }
            None => {
                let folder = results::shown(&self.folder);
                let text = match self.progress.now() {
                    (_, 0) => format!("Looking for runs in {folder}."),
                    (read, all) => format!("Indexing the runs in {folder}: {read} of {all}."),
                };
                let text = report::folder::message(&text);
                Err(Page { status: StatusCode::OK, text, again_after: Some(AGAIN_S) })
            }
        }
    }

    /// The page for a URL.
    async fn asked(self: Arc<Self>, address: &Uri) -> Page {
        let path = address.path().to_owned();
        let query = address.query().unwrap_or_default().to_owned();
        // A run's report does not need the index.
        let table = match path == "/" {
            true => self.table().await,
            false => Ok(Arc::default()),
        };
        let table = match table {
            Ok(table) => table,
            Err(page) => return page,
        };
        let page = tokio::task::spawn_blocking(move || self.page(&path, &query, &table)).await;
        page.unwrap_or_else(|_| {
            let text = report::folder::message("Cannot render this page.");
            Page::of(StatusCode::INTERNAL_SERVER_ERROR, text)
        })
    }

    async fn answer(self: Arc<Self>, request: &Request<Incoming>) -> Response<Full<Bytes>> {
        let page = match self.guard.refuses(request.headers()) {
            Some(why) => Page::of(StatusCode::FORBIDDEN, report::folder::message(why)),
            None if request.method() != Method::GET && request.method() != Method::HEAD => {
                let text = "This server is read-only.";
                Page::of(StatusCode::METHOD_NOT_ALLOWED, report::folder::message(text))
            }
            None => self.asked(request.uri()).await,
        };
        let mut response = Response::new(Full::new(Bytes::from(page.text)));
        *response.status_mut() = page.status;
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
        for (name, value) in HEADERS {
            headers.insert(name, HeaderValue::from_static(value));
        }
        if let Some(seconds) = page.again_after {
            headers.insert(header::REFRESH, HeaderValue::from(seconds));
        }
        response
    }
}

struct AbortOnDrop(tokio::task::JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[cfg(test)]
mod tests;
