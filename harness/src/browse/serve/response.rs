//! A finished page with its HTTP status. The viewer's own pages lose their secrets here.

use cluster::secrets::seen;
use hyper::StatusCode;
use report::folder::{Content, Link, frame};

use super::address::Address;

/// A response.
#[derive(Debug)]
pub struct Page {
    pub status: StatusCode,
    pub text: String,
    /// The seconds after which the browser asks again.
    pub again_after: Option<u32>,
}

impl Page {
    /// One of the viewer's own pages. `trail` has its links back.
    pub fn of(content: Content, trail: &[Link]) -> Page {
        let (title, body) = (seen::masked(&content.title), seen::mask().html(content.body));
        Page::whole(frame::page(&Content { title, body }, trail))
    }

    pub fn whole(text: String) -> Page {
        Page { status: StatusCode::OK, text, again_after: None }
    }

    pub fn message(status: StatusCode, text: &str) -> Page {
        Page { status, ..Page::of(Content::message(text), &[front_link()]) }
    }

    /// Says that there is no such thing as `what`.
    pub fn missing(what: &str) -> Page {
        Page::message(StatusCode::NOT_FOUND, &format!("There is no {what} in this folder."))
    }

    pub fn failure(why: &(impl ToString + ?Sized)) -> Page {
        Page::message(StatusCode::INTERNAL_SERVER_ERROR, &why.to_string())
    }
}

/// The first link of every trail.
pub fn front_link() -> Link {
    Address::Front.link("All results")
}
