//! Reads a price and writes an order, for the test with kills and for the benchmark of databases.

#[path = "../../../../../../../../../abi/guest/rust/guesthand.rs"]
mod guesthand;

use std::cell::RefCell;

use postgres::types::Type;
use postgres::{Client, NoTls};

thread_local! {
    /// With `instances = "reuse"`, the next message finds the connection here.
    static DATABASE: RefCell<Option<Client>> = const { RefCell::new(None) };
}

#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(|message| -> guesthand::Result {
        let mut database = match DATABASE.take() {
            Some(open) => open,
            None => Client::connect("postgres://handler@main", NoTls)?,
        };
        match guesthand::config("typed") {
            Some(_) => order_with_types(&mut database, &message.id())?,
            None => order(&mut database, &message.id())?,
        }
        DATABASE.set(Some(database));
        Ok(())
    })
}

const PRICE: &str = "SELECT name, price FROM products WHERE id = $1";
const ORDER: &str = "INSERT INTO orders (ref, name, total) VALUES ($1, $2, $3)";

fn order(database: &mut Client, id: &str) -> guesthand::Result {
    let product = database.query_one(PRICE, &[&7])?;
    let name: &str = product.try_get("name")?;
    let total = 2 * product.try_get::<_, i32>("price")?;
    database.execute(ORDER, &[&id, &name, &total])?;
    Ok(())
}

/// With the types of its parameters, a statement takes one round trip instead of two.
fn order_with_types(database: &mut Client, id: &str) -> guesthand::Result {
    let product = database.query_typed_one(PRICE, &[(&7, Type::INT4)])?;
    let name: &str = product.try_get("name")?;
    let total = 2 * product.try_get::<_, i32>("price")?;
    database.execute_typed(ORDER, &[(&id, Type::TEXT), (&name, Type::TEXT), (&total, Type::INT4)])?;
    Ok(())
}
