//! Input: the URL of an empty Redis.

use std::collections::BTreeMap;

use clients::{describe, pattern};
use redis::Commands;

fn main() -> clients::Result {
    let client = redis::Client::open(clients::input()?)?;
    let mut redis = client.get_connection()?;

    () = redis.hset_multiple("user", &[("name", "Jörg"), ("city", "Köln")])?;
    println!("hash: {:?}", redis.hgetall::<_, BTreeMap<String, String>>("user")?);

    () = redis.set("large", pattern(1_200_000))?;
    println!("large: {}", describe(&redis.get::<_, Vec<u8>>("large")?));

    let mut pipeline = redis::pipe();
    for n in 0..2000 {
        pipeline.rpush("list", n);
    }
    println!("pipeline: {}", pipeline.query::<Vec<u64>>(&mut redis)?.iter().sum::<u64>());

    // A second connection changes the watched key, so the first try fails.
    let mut other = client.get_connection()?;
    let mut tries = 0;
    let (count,): (i64,) = redis::transaction(&mut redis, &["count"], |redis, transaction| {
        tries += 1;
        if tries == 1 {
            () = other.set("count", 40)?;
        }
        transaction.incr("count", 2).query(redis)
    })?;
    println!("transaction: {count} after {tries} tries");

    println!("error: {:?}", redis.incr::<_, _, i64>("user", 1).map_err(|error| error.code().map(String::from)));
    println!("empty list: {:?}", redis.blpop::<_, Option<(String, String)>>("nothing", 0.05)?);

    let mut subscriber = other.as_pubsub();
    subscriber.subscribe("news")?;
    () = redis.publish("news", "extra")?;
    println!("published: {}", subscriber.get_message()?.get_payload::<String>()?);
    subscriber.set_read_timeout(Some(std::time::Duration::from_millis(50)))?;
    println!("timeout: {:?}", subscriber.get_message().map(|_| ()).map_err(|error| error.is_timeout()));
    Ok(())
}
