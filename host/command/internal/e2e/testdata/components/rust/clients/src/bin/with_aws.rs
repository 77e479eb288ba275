//! Input: the URL of an emulator of SQS. The credentials are fixed, so the SDK looks for none.

use aws_sdk_sqs::config::{retry::RetryConfig, BehaviorVersion, Credentials, Region};
use aws_sdk_sqs::error::ProvideErrorMetadata;
use aws_sdk_sqs::types::{MessageAttributeValue, SendMessageBatchRequestEntry};
use aws_sdk_sqs::{Client, Config};
use aws_smithy_wasm::wasi::{WasiHttpClientBuilder, WasiSleep};

fn main() -> clients::Result {
    let config = Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new("eu-central-1"))
        .credentials_provider(Credentials::new("test", "test", None, None, "fixed"))
        .endpoint_url(clients::input()?)
        .retry_config(RetryConfig::standard().with_initial_backoff(std::time::Duration::from_millis(20)))
        .http_client(WasiHttpClientBuilder::new().build())
        .sleep_impl(WasiSleep)
        .build();
    wstd::runtime::block_on(work(Client::from_conf(config)))
}

async fn work(sqs: Client) -> clients::Result {
    let queue = sqs.create_queue().queue_name("orders").send().await?.queue_url.ok_or("the queue has no URL")?;

    let colour = MessageAttributeValue::builder().data_type("String").string_value("grün").build()?;
    let large = sqs.send_message().queue_url(&queue).message_body("large ".repeat(30_000));
    println!("sent: {:?}", large.message_attributes("colour", colour).send().await?.md5_of_message_body);

    let mut batch = sqs.send_message_batch().queue_url(&queue);
    for id in ["a", "bb", "ccc"] {
        batch = batch.entries(SendMessageBatchRequestEntry::builder().id(id).message_body(id).build()?);
    }
    println!("batch: {}", batch.send().await?.successful.len());

    let received = sqs.receive_message().queue_url(&queue).max_number_of_messages(10).send().await?;
    let mut sizes: Vec<_> = received.messages().iter().filter_map(|message| message.body()).map(str::len).collect();
    sizes.sort();
    println!("received: {sizes:?}");

    let missing = sqs.get_queue_url().queue_name("missing").send().await.err().ok_or("found a missing queue")?;
    println!("missing: {:?}", missing.code());
    Ok(())
}
