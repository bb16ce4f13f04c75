//! A small web server that shows the runs and soaks in a folder.
//!
//! It writes only the index of runs. There is no authentication: it listens on loopback by default,
//! and `guard` rejects DNS rebinding.

mod address;
mod catalog;
mod files;
mod guard;
mod listing;
mod response;
mod run_pages;
mod soak_pages;
mod summary;

use std::net::SocketAddr;
use std::path::Path;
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
use address::{Address, Query};
use catalog::Catalog;
use files::Folder;
use guard::Guard;
use response::Page;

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

/// The runs and soaks of the folder, or the error of indexing them.
type Known = Result<Arc<Catalog>, String>;

/// The served folder and its last scan.
pub struct Server {
    folder: Folder,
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
        let folder = Folder::open(folder)?;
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
        let found = Found::in_folder(self.folder.path());
        let is_current = matches!(&*self.known.borrow(), Some(Ok(it)) if it.index().is_current());
        if is_current && found.as_ref().ok() == last.as_ref() && last.is_some() {
            return last;
        }

        let catalog = found.as_ref().map_err(String::clone);
        let catalog = catalog.and_then(|it| Catalog::of(&self.folder, it, &self.progress));
        // If indexing failed, do not return this scan, so that the next scan indexes the folder
        // again.
        let is_read = catalog.is_ok();
        self.known.send_replace(Some(catalog.map(Arc::new)));
        found.ok().filter(|_| is_read)
    }

    /// The catalog, or else a progress or error page.
    async fn catalog(&self) -> Result<Arc<Catalog>, Page> {
        let mut known = self.known.subscribe();
        let read = tokio::time::timeout(FIRST_INDEX, known.wait_for(Option::is_some)).await;
        match read.ok().and_then(Result::ok).and_then(|known| known.clone()) {
            Some(known) => known.map_err(|why| Page::failure(&why)),
            None => {
                let folder = results::shown(self.folder.path());
                let text = match self.progress.now() {
                    (_, 0) => format!("Looking for runs in {folder}."),
                    (read, all) => format!("Indexing the runs in {folder}: {read} of {all}."),
                };
                Err(Page { again_after: Some(AGAIN_S), ..Page::message(StatusCode::OK, &text) })
            }
        }
    }

    /// The page for a URL. An error is a page too.
    async fn page(&self, url: &Uri) -> Result<Page, Page> {
        let address = Address::parse(url.path()).ok_or_else(|| Page::missing("such page"))?;
        let query = Query::parse(url.query().unwrap_or_default());
        let folder = self.folder.clone();

        // The pages of single files do not wait for the index.
        match address {
            Address::Run(run) => blocking(move || run_pages::report(&folder, &run)).await,
            Address::Markdown(file) => blocking(move || soak_pages::markdown(&folder, &file)).await,
            Address::Coverage(soak) => blocking(move || soak_pages::coverage(&folder, &soak)).await,
            Address::Front => self.indexed(move |it| soak_pages::front(it, &query)).await,
            Address::Soaks => self.indexed(|it| Ok(soak_pages::all(it))).await,
            Address::Soak(soak) => self.indexed(move |it| soak_pages::one(it, &soak, &query)).await,
            Address::Record(soak) => {
                self.indexed(move |it| run_pages::record(it, &soak, &query)).await
            }
        }
    }

    /// Renders a page that needs the catalog.
    async fn indexed(
        &self,
        render: impl FnOnce(&Catalog) -> Result<Page, Page> + Send + 'static,
    ) -> Result<Page, Page> {
        let catalog = self.catalog().await?;
        blocking(move || render(&catalog)).await
    }

    async fn answer(self: Arc<Self>, request: &Request<Incoming>) -> Response<Full<Bytes>> {
        let page = match self.guard.refuses(request.headers()) {
            Some(why) => Page::message(StatusCode::FORBIDDEN, why),
            None if request.method() != Method::GET && request.method() != Method::HEAD => {
                Page::message(StatusCode::METHOD_NOT_ALLOWED, "This server is read-only.")
            }
            None => self.page(request.uri()).await.unwrap_or_else(|page| page),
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

/// Renders a page on a thread that may wait for files.
async fn blocking(
    render: impl FnOnce() -> Result<Page, Page> + Send + 'static,
) -> Result<Page, Page> {
    let rendered = tokio::task::spawn_blocking(render).await;
    rendered.map_err(|_| Page::failure("Cannot render this page."))?
}

struct AbortOnDrop(tokio::task::JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[cfg(test)]
mod tests;
