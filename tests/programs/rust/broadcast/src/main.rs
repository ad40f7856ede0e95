//! A broadcast node. It sends each value from a client to all peers, and repeats it until the peer acknowledges it.
//!
//! Bug `no-retries`: each value is sent only once.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, from_value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::sync::mpsc;

struct Node {
    id: String,
    seen: HashSet<i64>,
    unacknowledged_by_peer: HashMap<String, HashSet<i64>>,
    output: mpsc::UnboundedSender<Value>,
}

impl Node {
    fn send(&self, dest: &str, body: Value) {
        self.output.send(json!({"src": self.id, "dest": dest, "body": body})).unwrap();
    }

    fn handle(&mut self, src: &str, body: &Value) {
        let kind = body["type"].as_str().unwrap();
        let mut reply = json!({"type": format!("{kind}_ok"), "in_reply_to": body["msg_id"]});
        let values = || from_value::<Vec<i64>>(body["messages"].clone()).unwrap();
        match kind {
            "init" => {
                self.id = from_value(body["node_id"].clone()).unwrap();
                let all: Vec<String> = from_value(body["node_ids"].clone()).unwrap();
                let peers = all.into_iter().filter(|id| *id != self.id);
                self.unacknowledged_by_peer = peers.map(|peer| (peer, HashSet::new())).collect();
            }
            _ if self.id.is_empty() => return, // a peer's message has overtaken init
            "topology" => {}
            "broadcast" => self.broadcast(body["message"].as_i64().unwrap()),
            "read" => reply["messages"] = json!(self.seen),
            "gossip" => {
                self.seen.extend(values());
                reply = json!({"type": "ack", "messages": body["messages"]});
            }
            "ack" => {
                let unacknowledged = self.unacknowledged_by_peer.get_mut(src).unwrap();
                for value in values() {
                    unacknowledged.remove(&value);
                }
                return;
            }
            _ => panic!("unknown type {kind}"),
        }
        self.send(src, reply);
    }

    fn broadcast(&mut self, value: i64) {
        self.seen.insert(value);
        for values in self.unacknowledged_by_peer.values_mut() {
            values.insert(value);
        }
        for peer in self.unacknowledged_by_peer.keys() {
            self.send(peer, json!({"type": "gossip", "messages": [value]}));
        }
    }
}

async fn retry_forever(node: Arc<Mutex<Node>>) {
    loop {
        let delay = rand::random_range(300..500);
        tokio::time::sleep(Duration::from_millis(delay)).await;
        let node = node.lock().unwrap();
        for (peer, values) in &node.unacknowledged_by_peer {
            if !values.is_empty() {
                node.send(peer, json!({"type": "gossip", "messages": values}));
            }
        }
    }
}

async fn write_messages(mut messages: mpsc::UnboundedReceiver<Value>) {
    let mut stdout = tokio::io::stdout();
    while let Some(message) = messages.recv().await {
        stdout.write_all(format!("{message}\n").as_bytes()).await.unwrap();
        stdout.flush().await.unwrap();
    }
}

async fn run() {
    let (output, messages) = mpsc::unbounded_channel();
    let node = Node { id: String::new(), seen: HashSet::new(), unacknowledged_by_peer: HashMap::new(), output };
    let node = Arc::new(Mutex::new(node));
    tokio::spawn(write_messages(messages));
    if std::env::args().nth(1).as_deref() != Some("no-retries") {
        tokio::spawn(retry_forever(node.clone()));
    }
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await.unwrap() {
        let message: Value = serde_json::from_str(&line).unwrap();
        node.lock().unwrap().handle(message["src"].as_str().unwrap(), &message["body"]);
    }
}

fn main() {
    tokio::runtime::Runtime::new().unwrap().block_on(run());
}
