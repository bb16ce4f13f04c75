//! Adds a remedy to the error messages for the usual mistakes in a user's first system file, such
//! as a top-level key below a TOML table.

use std::path::Path;

/// The keys that the manual sets in one line, which users append to a file that ends in a table.
const ONE_LINERS: [&str; 5] = ["observer", "alarms", "promises", "timing", "defaults"];

pub fn with_remedy(error: String) -> String {
    let remedy = if ONE_LINERS.iter().any(|it| error.contains(&format!("unknown field `{it}`"))) {
        "; move this line above the first [table]"
    } else if error.ends_with("missing field `model`") {
        "; for most servers, add this above the first [table]:\n  \
         model = { family = \"none\", durable = true, retry_safe = false, peer_delivery = \"fifo\" }"
    } else if error.contains("invalid type: string") && error.ends_with("expected a sequence") {
        ", such as [\"one\", \"two\"]"
    } else {
        ""
    };
    error + remedy
}

pub fn file_named(name: &str) -> Option<String> {
    let file = format!("{name}.toml");
    Path::new(&file).is_file().then(|| format!("did you mean `{file}`?"))
}
