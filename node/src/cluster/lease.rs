//! The node's lease: its time-limited permission to run components, measured on its own monotonic clock.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::watch, time::Instant};

use super::disk_probe::DiskProbe;

/// The time for which this node may run components without hearing from the leader again.
///
/// A renewal counts from when the heartbeat was *sent*, not from when it was answered. The leader counts from when it
/// received the heartbeat, which is later, so it never considers a node lost that still holds its lease (see
/// `node/docs/design/membership.md`). Only monotonic time is used; setting the clock has no effect.
///
/// The lease of a sole voter does not expire: it is its own majority, so no other node can take over.
pub(crate) struct Lease {
    /// No renewal counts while the disk hangs.
    pub(crate) disk: DiskProbe,
    until: Mutex<Option<Instant>>,
    holds: watch::Sender<bool>,
    renewed: watch::Sender<u64>,
    length: Duration,
    created: Instant,
    is_sole_voter: Box<dyn Fn() -> bool + Send + Sync>,
}

impl Lease {
    /// A lease that is not held yet. `is_sole_voter` returns whether this node leads and no other has a vote.
    pub(crate) fn new(length: Duration, is_sole_voter: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self {
            disk: DiskProbe::default(),
            until: Mutex::new(None),
            holds: watch::Sender::new(false),
            renewed: watch::Sender::new(0),
            length,
            created: Instant::now(),
            is_sole_voter: Box::new(is_sole_voter),
        }
    }

    /// Locks the end of the lease. A sole voter's is extended here, since its heartbeat may be starved or frozen.
    fn until(&self, now: Instant) -> MutexGuard<'_, Option<Instant>> {
        let mut until = self.until.lock();
        if until.is_some_and(|until| until <= now) && *self.holds.borrow() && (self.is_sole_voter)() {
            *until = Some(now + self.length);
        }
        until
    }

    /// The leader acknowledged a heartbeat that was sent at `sent`. An answer that came too late changes nothing,
    /// and no answer shortens what an earlier one gave.
    pub(crate) fn renew(&self, sent: Instant, length: Duration, now: Instant) {
        let mut until = self.until(now);
        let end = sent + length;
        if end <= now || self.disk.hangs() || until.is_some_and(|known| known >= end) {
            return;
        }
        let lapsed = until.is_some_and(|known| known <= now);
        if lapsed
            && self
                .holds
                .send_if_modified(|holds| std::mem::replace(holds, false))
        {
            // Nobody has noted the loss yet, as after a freeze. It must not pass unseen: the next answer counts.
            return;
        }
        *until = Some(end);
        // Under the lock, as everywhere: a loss that is recorded concurrently must not come after the gain.
        self.holds
            .send_if_modified(|holds| !std::mem::replace(holds, true));
        drop(until);
        self.renewed.send_modify(|n| *n = n.wrapping_add(1));
    }

    /// Whether components may run. A process that slept asks this before it acts.
    pub(crate) fn held(&self, now: Instant) -> bool {
        self.until(now).is_some_and(|until| now < until)
    }

    /// Whether the lease has expired, or the first one is overdue.
    pub(crate) fn is_lost(&self, now: Instant) -> bool {
        let until = self.until(now).unwrap_or(self.created + self.length);
        until <= now
    }

    /// Ends the lease at once: the node was refused.
    pub(crate) fn give_up(&self) {
        let mut until = self.until.lock();
        *until = None;
        self.holds
            .send_if_modified(|holds| std::mem::replace(holds, false));
        drop(until);
        self.renewed.send_modify(|n| *n = n.wrapping_add(1));
    }

    /// Notes the loss if the lease has run out. True if so.
    fn expire(&self, now: Instant) -> bool {
        let until = self.until(now);
        let over = until.is_none_or(|until| until <= now);
        if over {
            self.holds
                .send_if_modified(|holds| std::mem::replace(holds, false));
        }
        over
    }

    /// Changes when the lease is gained or lost; the loss is noted by [`Lease::keep`].
    pub(crate) fn watch(&self) -> watch::Receiver<bool> {
        self.holds.subscribe()
    }

    /// Records the loss of the lease as soon as it expires. Never ends.
    pub(crate) async fn keep(&self) {
        let mut renewed = self.renewed.subscribe();
        loop {
            renewed.borrow_and_update();
            let until = *self.until.lock();
            match until {
                Some(until) => {
                    tokio::select! {
                        () = tokio::time::sleep_until(until) => {}
                        _ = renewed.changed() => continue,
                    }
                    if self.expire(Instant::now()) {
                        // Until it is gained again there is nothing to wait for.
                        let _ = renewed.changed().await;
                    }
                }
                None => {
                    let _ = renewed.changed().await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_millis(2_500);

    #[test]
    fn counts_from_the_question_not_from_the_answer() {
        let (lease, sent) = (Lease::new(LEASE, || false), Instant::now());
        let answered = sent + Duration::from_millis(900);
        assert!(!lease.held(answered));
        lease.renew(sent, LEASE, answered);
        assert!(lease.held(sent + LEASE - Duration::from_millis(1)));
        assert!(!lease.held(sent + LEASE));
    }

    #[test]
    fn late_and_overtaken_answers_change_nothing() {
        let (lease, sent) = (Lease::new(LEASE, || false), Instant::now());
        lease.renew(sent, LEASE, sent + LEASE);
        assert!(!lease.held(sent), "an answer that came after its own end");
        lease.renew(sent + LEASE, LEASE, sent + LEASE);
        lease.renew(sent, LEASE, sent + Duration::from_millis(1));
        assert!(lease.held(sent + LEASE * 2 - Duration::from_millis(1)));
        lease.give_up();
        assert!(!lease.held(sent));
    }

    #[test]
    fn a_loss_in_a_freeze_is_seen_before_the_lease_is_gained_again() {
        let (lease, sent) = (Lease::new(LEASE, || false), Instant::now());
        lease.renew(sent, LEASE, sent);
        let mut holds = lease.watch();
        assert!(*holds.borrow_and_update());
        let woken = sent + LEASE * 4;
        lease.renew(woken, LEASE, woken);
        assert!(!lease.held(woken) && !*holds.borrow_and_update());
        lease.renew(woken, LEASE, woken);
        assert!(lease.held(woken) && *holds.borrow_and_update());
    }

    #[tokio::test(start_paused = true)]
    async fn the_loss_is_told_when_it_happens() {
        let lease = std::sync::Arc::new(Lease::new(LEASE, || false));
        let keeper = tokio::spawn({
            let lease = lease.clone();
            async move { lease.keep().await }
        });
        let mut holds = lease.watch();
        let begun = Instant::now();
        lease.renew(begun, LEASE, begun);
        assert!(*holds.borrow_and_update());
        tokio::time::sleep(Duration::from_millis(2_000)).await;
        lease.renew(Instant::now(), LEASE, Instant::now());
        holds.changed().await.unwrap();
        assert!(!*holds.borrow_and_update());
        assert_eq!(begun.elapsed().as_millis() / 100, 45);
        lease.renew(Instant::now(), LEASE, Instant::now());
        holds.changed().await.unwrap();
        assert!(*holds.borrow_and_update());
        holds.changed().await.unwrap();
        assert!(!*holds.borrow_and_update());
        keeper.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn a_sole_voter_keeps_its_lease_until_others_vote() {
        let (voters, seen) = watch::channel(1);
        let lease = Lease::new(LEASE, move || *seen.borrow() == 1);
        assert!(!lease.held(Instant::now()), "it was never granted");
        lease.renew(Instant::now(), LEASE, Instant::now());
        let holds = lease.watch();

        // Frozen, then without heartbeats.
        tokio::time::advance(LEASE * 4).await;
        lease.renew(Instant::now(), LEASE, Instant::now());
        let _ = tokio::time::timeout(LEASE * 10, lease.keep()).await;
        assert!(lease.held(Instant::now()) && !holds.has_changed().unwrap());

        voters.send_replace(3);
        let _ = tokio::time::timeout(LEASE * 11 / 10, lease.keep()).await;
        assert!(!lease.held(Instant::now()) && !*holds.borrow());
    }
}
