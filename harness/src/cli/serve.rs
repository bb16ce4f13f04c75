//! `whitewater serve`: serves a web interface for a directory of runs, until Ctrl-C. The server is
//! in `crate::browse::serve`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use results::exit_code;
use search::executor::interrupts::Signals;
use tokio::net::TcpListener;

use super::{output, usage_error};
use crate::browse::serve::Server;

/// Flags of `serve`.
#[derive(Args)]
pub struct Arguments {
    /// Directory to search recursively for runs and soaks.
    #[arg(default_value = "results")]
    folder: PathBuf,
    /// Address to listen on. There is no authentication: any client can read all runs.
    #[arg(long, value_name = "ADDRESS", default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    address: IpAddr,
    /// Port to listen on; 0 takes a free one.
    #[arg(long, default_value_t = 7117)]
    port: u16,
}

/// Serves until Ctrl-C.
pub fn main(arguments: &Arguments) -> u8 {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let served = runtime.map_err(|error| error.to_string()).and_then(|runtime| {
        let served = runtime.block_on(serve(arguments));
        // Do not wait for pages that are still being rendered.
        runtime.shutdown_background();
        served
    });
    match served {
        Ok(()) => exit_code::VALID,
        Err(why) => usage_error(&why),
    }
}

async fn serve(arguments: &Arguments) -> Result<(), String> {
    let asked = SocketAddr::new(arguments.address, arguments.port);
    let failed = |error| format!("cannot listen on {asked}: {error} (--port 0 takes a free port)");
    let listener = TcpListener::bind(asked).await.map_err(failed)?;
    let address = listener.local_addr().map_err(|error| error.to_string())?;
    let server = Arc::new(Server::new(&arguments.folder, address)?);
    let mut signals = Signals::listen();
    let mut page = output::results_page();
    page.line(format!("http://{address}/"));
    output::print(page);
    let stop = async {
        match &mut signals {
            Some(signals) => signals.next().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        served = server.serve(listener) => served.map_err(|error| error.to_string()),
        () = stop => Ok(()),
    }
}
