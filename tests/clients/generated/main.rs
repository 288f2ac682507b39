//! Uses the client of openapi-generator, and prints what it gets.

use openapi::apis::configuration::Configuration;
use openapi::apis::{queues_api as queues, transactions_api, values_api, Error};
use openapi::models::*;
use serde_json::json;

type Outcome = std::result::Result<(), Box<dyn std::error::Error>>;

async fn run_job(db: &Configuration) -> Outcome {
    let mut queue = QueueCreateRequest::new("jobs".into());
    queue.lease = Some(600.0);
    queues::create_queue(db, queue, None, None, None).await?;
    let push = PushRequest::new("jobs".into(), "one".into());
    queues::push_item(db, push, None, None, None).await?;
    let job = queues::pop_items(db, PopRequest::new("jobs".into()), None, None, None).await?;
    let mut ack = AckRequest::new("jobs".into());
    ack.id = job.id;
    queues::ack_items(db, ack, None, None, None).await?;
    let length = queues::get_queue_length(db, "jobs", None).await?;
    println!("{} {}", job.value.unwrap(), length.leased);

    let mut group = QueueCreateRequest::new("mailer".into());
    group.paused = Some(true);
    queues::create_queue(db, group, None, None, None).await?;
    Ok(())
}

/// The variant of `Call` sends the field `call`.
async fn transact(db: &Configuration) -> Outcome {
    let five = WholeNumber::Integer(5);
    let calls = vec![
        Call::SlashSet(SetCall::new("b".into(), "two".into(), None).into()),
        Call::SlashGet(GetCall::new("b".into(), None).into()),
        Call::SlashAtomicSlashAdd(CounterAddCall::new("n".into(), five, None).into()),
        Call::SlashAtomicSlashGet(CounterGetCall::new("n".into(), None).into()),
        Call::SlashQueueSlashPush(PushCall::new("jobs".into(), "three".into(), None).into()),
        Call::SlashQueueSlashPop(PopCall::new("jobs".into(), None).into()),
    ];
    let request = TransactionRequest::new(calls);
    let done = transactions_api::transact(db, request, None, None, None).await?;
    let [_, read, _, counter, _, job] = &done.results[..] else {
        panic!("{done:?}")
    };
    let (count, value) = (json!(counter.value), json!(job.value));
    println!("{} {count}", read.data.as_ref().unwrap());
    println!("{} {}", value.as_str().unwrap(), job.attempt.unwrap());
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    let db = &Configuration {
        base_path: std::env::var("INSI_URL")?,
        bearer_access_token: Some(std::env::var("INSI_API_KEY")?),
        ..Default::default()
    };
    run_job(db).await?;
    transact(db).await?;
    match values_api::get_value(db, "missing", None, None, None, None).await {
        Err(Error::ResponseError(refusal)) => println!("{}", refusal.status.as_u16()),
        other => panic!("{other:?}"),
    }
    Ok(())
}
