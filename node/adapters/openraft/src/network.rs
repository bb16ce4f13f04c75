//! Calls between nodes: the contract's envelopes over TCP, one call at a time per connection.

use std::io;
use std::time::Duration;

use openraft::EmptyNode;
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory};
use openraft::raft::AppendEntriesRequest;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use whitewater_node::{Json, Launch, OrExit, json};

use crate::Node;
use crate::api::{self, Types, Unreachable, VoteRequest, VoteResponse};
use crate::store::Store;

type Connection = BufReader<TcpStream>;

#[derive(Clone)]
pub struct Network {
    pub launch: &'static Launch,
    pub store: Store,
}

pub struct Client {
    network: Network,
    pub target: u64,
    /// `None` during a call, so that a cancelled call closes its connection.
    connection: Option<Connection>,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> Client {
        Client { network: self.clone(), target, connection: None }
    }
}

/// The delays before redialling an unreachable node.
pub fn backoff() -> Backoff {
    Backoff::new(std::iter::repeat(Duration::from_millis(50)))
}

impl Client {
    /// Sends a body with `type` and `data`, and returns the `data` of the response.
    pub async fn call<T: DeserializeOwned>(
        &mut self,
        body: Json,
        option: RPCOption,
    ) -> Result<T, Unreachable> {
        let response = tokio::time::timeout(option.hard_ttl(), self.exchange(body)).await;
        let response = response.unwrap_or_else(|elapsed| Err(elapsed.into()));
        response.map(|mut it| data(&mut it["body"])).map_err(|error| Unreachable::new(&error))
    }

    async fn exchange(&mut self, body: Json) -> io::Result<Json> {
        let launch = self.network.launch;
        let peer = launch.name(self.target).expect("a node of the cluster");
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => BufReader::new(TcpStream::connect(&launch.peers[peer]).await?),
        };
        send(&mut connection, json!({"src": launch.id, "dest": peer, "body": body})).await?;
        let response = receive(&mut connection).await?;
        self.connection = Some(connection);
        Ok(response)
    }

    pub async fn request_vote(
        &mut self,
        request: VoteRequest,
        option: RPCOption,
    ) -> Result<VoteResponse, Unreachable> {
        let body = json!({"type": "request_vote", "data": request});
        let response: VoteResponse = self.call(body, option).await?;
        let events = &mut self.network.store.lock().events;
        if response.vote_granted && events.vote.leader_id == request.vote.leader_id {
            events.granted_by.insert(self.target);
        }
        Ok(response)
    }
}

pub fn data<T: DeserializeOwned>(body: &mut Json) -> T {
    serde_json::from_value(body["data"].take()).or_exit("parse a peer's message")
}

async fn send(connection: &mut Connection, envelope: Json) -> io::Result<()> {
    connection.write_all(format!("{envelope}\n").as_bytes()).await
}

async fn receive(connection: &mut Connection) -> io::Result<Json> {
    let mut line = String::new();
    connection.read_line(&mut line).await?;
    Ok(serde_json::from_str(&line)?)
}

/// Answers the calls of other nodes.
pub async fn serve(listener: TcpListener, node: &'static Node) {
    loop {
        let (stream, _) = listener.accept().await.or_exit("accept a connection");
        // After an error, the caller dials again.
        tokio::spawn(converse(BufReader::new(stream), node));
    }
}

async fn converse(mut connection: Connection, node: &Node) -> io::Result<()> {
    loop {
        let mut call = receive(&mut connection).await?;
        let body = answer(node, &mut call["body"]).await;
        let envelope = json!({"src": node.launch.id, "dest": call["src"], "body": body});
        send(&mut connection, envelope).await?;
    }
}

async fn answer(Node { raft, store, .. }: &Node, body: &mut Json) -> Json {
    if body["type"] == "append_entries" {
        let request: AppendEntriesRequest<Types> = data(body);
        let (leader, last) = (request.vote, request.entries.last().map(|it| it.log_id));
        let response = raft.append_entries(request).await.or_exit("append entries");
        #[cfg(feature = "v0_10_release")]
        let response = crate::append_reply::AppendReply::new(response);
        if response.is_success() && last.is_some() {
            store.lock().events.acknowledged(&leader, &last);
        }
        let kind = if response.is_success() { "append_ok" } else { "append_conflict" };
        json!({"type": kind, "data": response})
    } else if body["type"] == "request_vote" && body["pre"] != true {
        let request: VoteRequest = data(body);
        let (asked, last) = (request.vote, request.last_log_id);
        let response = raft.vote(request).await.or_exit("vote");
        store.lock().events.answered(&asked, &response.vote, response.vote_granted, &last);
        json!({"type": "vote", "granted": response.vote_granted, "data": response})
    } else {
        api::answer(raft, body).await
    }
}
