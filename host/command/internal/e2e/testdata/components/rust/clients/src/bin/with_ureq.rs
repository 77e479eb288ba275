//! Input: the URL of the tests' web server.

use std::time::Duration;

use clients::{describe, pattern};
use ureq::{Agent, SendBody};

fn main() -> clients::Result {
    let server = clients::input()?;
    let agent = Agent::new_with_defaults();

    let request = agent.post(format!("{server}/echo")).query("b", "ü").header("x-note", "one").header("x-note", "two");
    let mut answer = request.send("Grüße")?;
    let notes: Vec<_> = answer.headers().get_all("x-note").iter().cloned().collect();
    println!("echo: {} {notes:?} {}", answer.status(), answer.body_mut().read_to_string()?);

    let large = pattern(700_000);
    let mut answer = agent.put(format!("{server}/echo")).send(&large)?;
    println!("large: {}", describe(&answer.body_mut().read_to_vec()?));
    let mut answer = agent.put(format!("{server}/echo")).send(SendBody::from_reader(&mut large.as_slice()))?;
    println!("chunked: {}", describe(&answer.body_mut().read_to_vec()?));

    let mut answer = agent.get(format!("{server}/redirect")).call()?;
    println!("redirected: {}", describe(&answer.body_mut().read_to_vec()?));

    println!("status: {:?}", agent.get(format!("{server}/status/503")).call().err());
    println!("hang-up fails: {}", agent.get(format!("{server}/hang-up")).call().is_err());
    let impatient = agent.get(format!("{server}/silence")).config().timeout_recv_response(Some(Duration::from_millis(200)));
    println!("silence: {:?}", impatient.build().call().err());
    Ok(())
}
