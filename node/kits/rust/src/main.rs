//! A durable key-value store without consensus: correct on one node, not linearizable on several.

use whitewater_node::{Io, Json, Node, Registers, Request, code, error};

struct Store {
    registers: Registers,
}

impl Node for Store {
    // Add "status" and "trace" once the node has terms and roles.
    const FEATURES: &[&str] = &[];

    fn start(_io: &mut Io, journal: Vec<Json>) -> Store {
        let mut registers = Registers::default();
        for command in &journal {
            registers.apply(command);
        }
        Store { registers }
    }

    fn request(&mut self, io: &mut Io, request: Request) {
        let reply = match request.kind() {
            "read" => self.registers.apply(&request.body),
            "write" | "cas" => {
                // With Raft: append the command to the log, and reply when it is applied.
                io.write(&request.body);
                io.sync();
                self.registers.apply(&request.body)
            }
            _ => error(code::NOT_SUPPORTED, "unknown request type"),
        };
        io.reply(&request, reply);
    }

    fn message(&mut self, _io: &mut Io, _from: &str, _body: Json) {
        // Votes and log entries that peers sent with `io.send` arrive here.
    }

    fn timer(&mut self, _io: &mut Io, _name: &str) {
        // Start elections and send heartbeats here, after `io.set_timer`.
    }
}

fn main() {
    whitewater_node::run::<Store>(env!("CARGO_PKG_VERSION"))
}
