//! Takes an order through the steps of the tests' shop, for a durable handler. Input: the shop's URL and the order.

use std::hash::{BuildHasher, RandomState};
use std::time::SystemTime;

use wstd::http::{Client, Request};

fn main() -> clients::Result {
    let input = clients::input()?;
    wstd::runtime::block_on(async move {
        let (shop, order) = input.split_once(' ').ok_or("want a URL and an order")?;
        for step in ["charge", "reserve", "pack", "label", "mail"] {
            // A resumed run must get the same time and the same random number.
            let body = format!("{order} {:?} {}", SystemTime::now(), RandomState::new().hash_one(step));
            let answer = Client::new().send(Request::post(format!("{shop}/{step}")).body(body)?).await?;
            if !answer.status().is_success() {
                return Err(format!("{step}: {}", answer.status()).into());
            }
        }
        Ok(())
    })
}
