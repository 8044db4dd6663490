//! Queues a systemd job and waits for its result. systemd enforces the unit's own timeouts.

use super::bus::{UNIT, is_method_error, next, proxy, while_draining};
use std::time::Duration;
use tokio::time::timeout;
use zbus::{Message, OwnedObjectPath, Proxy};

/// The interval for polling the job, because `JobRemoved` can be lost during
/// `systemctl daemon-reexec`.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How many consecutive polls may fail. systemd does not respond while it re-executes.
const FAILED_POLLS_MAX: u32 = 15;

/// Queues a job and waits for its result.
pub async fn run(
    manager: &Proxy<'static>,
    method: &str,
    unit: &str,
    mode: &str,
) -> zbus::Result<String> {
    let mut removed = [manager.receive_signal("JobRemoved").await?];
    let enqueue = enqueue(manager, method, unit, mode);
    let (job, mut seen) = while_draining(&mut removed, enqueue).await;
    let Some(job) = job? else {
        return Ok("done".to_owned());
    };

    let mut failed = 0;
    loop {
        for signal in seen.drain(..) {
            if let Some(result) = result_of(&job, &signal)? {
                return Ok(result);
            }
        }
        if let Ok(signal) = timeout(POLL_INTERVAL, next(&mut removed)).await {
            seen.push(signal?);
            continue;
        }

        let exists;
        (exists, seen) = while_draining(&mut removed, poll(manager, &job)).await;
        match exists {
            Ok(true) => failed = 0,
            // The job has ended. Infer its result from the unit only if no unread signal could
            // still contain the result.
            Ok(false) if seen.is_empty() => {
                return outcome(manager, unit, method == "StopUnit").await;
            }
            Ok(false) => {}
            Err(error) if failed == FAILED_POLLS_MAX => return Err(error),
            Err(_) => failed += 1,
        }
    }
}

/// Queues a job. Returns `None` if there is nothing to do.
async fn enqueue(
    manager: &Proxy<'static>,
    method: &str,
    unit: &str,
    mode: &str,
) -> zbus::Result<Option<OwnedObjectPath>> {
    match manager.call(method, &(unit, mode)).await {
        // A unit that is not loaded is not running.
        Err(error) if method == "StopUnit" && is_method_error(&error, "NoSuchUnit") => Ok(None),
        job => job.map(Some),
    }
}

/// Asks whether the job still exists, with a timeout.
async fn poll(manager: &Proxy<'static>, job: &OwnedObjectPath) -> zbus::Result<bool> {
    timeout(POLL_INTERVAL, is_there(manager, job))
        .await
        .map_err(|_| zbus::Error::Failure("no response".to_owned()))?
}

fn result_of(job: &OwnedObjectPath, removed: &Message) -> zbus::Result<Option<String>> {
    let (_, path, _, result): (u32, OwnedObjectPath, String, String) =
        removed.body().deserialize()?;
    Ok((path == *job).then_some(result))
}

async fn is_there(manager: &Proxy<'_>, job: &OwnedObjectPath) -> zbus::Result<bool> {
    let number: u32 = job
        .rsplit('/')
        .next()
        .and_then(|number| number.parse().ok())
        .unwrap_or_default();
    match manager
        .call::<_, _, OwnedObjectPath>("GetJob", &number)
        .await
    {
        Ok(_) => Ok(true),
        Err(error) if is_method_error(&error, "NoSuchJob") => Ok(false),
        Err(error) => Err(error),
    }
}

/// Infers a job's result from the state of its unit, after its signal was lost.
async fn outcome(manager: &Proxy<'_>, unit: &str, stopped: bool) -> zbus::Result<String> {
    let path: OwnedObjectPath = manager.call("LoadUnit", &unit).await?;
    let state: String = proxy(manager.connection(), path.as_str(), UNIT)
        .await?
        .get_property("ActiveState")
        .await?;
    let succeeded = match state.as_str() {
        "inactive" => true,
        "failed" => stopped,
        _ => !stopped,
    };
    Ok(if succeeded { "done" } else { "failed" }.to_owned())
}
