use super::*;

type Events = Arc<Mutex<Vec<u32>>>;

/// Spawns a task that sleeps for `time`, and then logs `event`.
fn log_after(runtime: &TestRuntime, work: Work, time: Duration, events: &Events, event: u32) {
    let (inner, events) = (runtime.clone(), events.clone());
    runtime.spawn(work, async move {
        inner.sleep(time).await;
        events.lock().push(event);
    });
}

/// Returns the polling order of ten yielding tasks, and the fingerprint of the run.
fn schedule_of(seed: u64) -> (Vec<u32>, u64) {
    let runtime = TestRuntime::new(seed);
    let events = Events::default();
    for task in 0..10 {
        let (inner, events) = (runtime.clone(), events.clone());
        runtime.spawn(Work::Upkeep, async move {
            for _ in 0..3 {
                events.lock().push(task);
                inner.breathe().await;
            }
        });
    }
    runtime.run_until_idle();
    assert_eq!(runtime.task_count(), 0);
    let order = events.lock().clone();
    (order, runtime.fingerprint())
}

#[test]
fn the_same_seed_gives_the_same_schedule_and_another_seed_another() {
    assert_eq!(schedule_of(1), schedule_of(1));
    let (one, other) = (schedule_of(1), schedule_of(2));
    assert_ne!(one.0, other.0);
    assert_ne!(one.1, other.1);
}

#[test]
fn pausing_a_process_suspends_only_its_tasks() {
    let runtime = TestRuntime::new(3);
    let events = Events::default();
    let processes = [runtime.new_process(), runtime.new_process()];
    for (id, process) in (0..).zip(&processes) {
        let time = Duration::from_millis(10);
        log_after(process, Work::Upkeep, time, &events, id);
    }
    runtime.run_until_idle();
    assert_eq!(runtime.next_timer(), Some(Duration::from_millis(10)));
    processes[0].pause();
    runtime.advance(Duration::from_millis(20));
    assert_eq!(*events.lock(), [1]);
    processes[0].resume();
    runtime.run_until_idle();
    assert_eq!(*events.lock(), [1, 0]);
}

#[test]
fn a_task_that_is_paused_and_starved_runs_only_when_both_have_ended() {
    let runtime = TestRuntime::new(3);
    let events = Events::default();
    log_after(&runtime, Work::Upkeep, Duration::ZERO, &events, 1);
    runtime.pause();
    runtime.starve(Work::Upkeep);
    runtime.run_until_idle();
    runtime.resume();
    runtime.run_until_idle();
    assert!(events.lock().is_empty());
    runtime.unstarve(Work::Upkeep);
    runtime.run_until_idle();
    assert_eq!(*events.lock(), [1]);
}

#[test]
fn generated_seeds_are_reproducible_and_distinct() {
    let runtime = TestRuntime::new(5);
    let first = (runtime.seed(), runtime.seed());
    let again = TestRuntime::new(5);
    assert_eq!(first, (again.seed(), again.seed()));
    assert_ne!(first.0, first.1);
}

#[test]
fn block_on_runs_spawned_tasks_and_skips_idle_time() {
    let runtime = TestRuntime::new(1);
    let events = Events::default();
    log_after(&runtime, Work::Flush, Duration::from_secs(5), &events, 5);
    let inner = runtime.clone();
    let now = runtime.block_on(async move {
        inner.sleep(Duration::from_secs(10)).await;
        inner.monotonic()
    });
    assert_eq!(now, Duration::from_secs(10));
    assert_eq!(*events.lock(), [5]);
}

#[test]
fn advance_fires_timers_in_order_and_no_later_ones() {
    let runtime = TestRuntime::new(1);
    let events = Events::default();
    for seconds in [3, 1, 2, 9] {
        let time = Duration::from_secs(u64::from(seconds));
        log_after(&runtime, Work::Upkeep, time, &events, seconds);
    }
    runtime.advance(Duration::from_secs(4));
    assert_eq!(*events.lock(), [1, 2, 3]);
    assert_eq!(runtime.monotonic(), Duration::from_secs(4));
    runtime.advance(Duration::from_secs(5));
    assert_eq!(*events.lock(), [1, 2, 3, 9]);
}

#[test]
fn run_until_idle_does_not_advance_time() {
    let runtime = TestRuntime::new(1);
    let inner = runtime.clone();
    runtime.spawn(Work::Upkeep, async move {
        inner.sleep(Duration::from_millis(1)).await;
    });
    runtime.run_until_idle();
    assert_eq!(runtime.monotonic(), Duration::ZERO);
    assert_eq!(runtime.task_count(), 1);
}

#[test]
#[should_panic(expected = "deadlock")]
fn a_deadlock_panics() {
    TestRuntime::new(1).block_on(std::future::pending::<()>());
}

#[test]
#[should_panic(expected = "not done after")]
fn exceeding_the_time_limit_panics() {
    let runtime = TestRuntime::new(1);
    runtime.set_time_limit(Duration::from_secs(60));
    let inner = runtime.clone();
    runtime.spawn(Work::Upkeep, async move {
        loop {
            inner.sleep(Duration::from_secs(1)).await;
        }
    });
    runtime.block_on(std::future::pending::<()>());
}

#[test]
fn wall_clock_follows_virtual_time_and_skews_per_process() {
    let runtime = TestRuntime::new(1);
    let other = runtime.new_process();
    let start = runtime.wall_ms();
    runtime.advance(Duration::from_secs(2));
    assert_eq!(runtime.wall_ms(), start + 2000);
    runtime.step_wall_clock(-500);
    assert_eq!(runtime.wall_ms(), start + 1500);
    assert_eq!(other.wall_ms(), start + 2000);
    assert_eq!(runtime.monotonic(), Duration::from_secs(2));
}

#[test]
fn killing_a_process_drops_its_tasks_and_no_others() {
    let runtime = TestRuntime::new(1);
    let token = Arc::new(());
    let victim = runtime.new_process();
    for handle in [&runtime, &victim] {
        let (inner, token) = (handle.clone(), token.clone());
        handle.spawn(Work::Compaction, async move {
            inner.sleep(Duration::from_secs(1)).await;
            drop(token);
        });
    }
    runtime.run_until_idle();
    assert_eq!(Arc::strong_count(&token), 3);
    victim.kill();
    assert_eq!(Arc::strong_count(&token), 2);
    runtime.kill_all();
    assert_eq!((runtime.task_count(), Arc::strong_count(&token)), (0, 1));
}

#[test]
fn a_task_can_kill_its_own_process() {
    let runtime = TestRuntime::new(1);
    let events = Events::default();
    let (inner, task_events) = (runtime.clone(), events.clone());
    runtime.spawn(Work::Upkeep, async move {
        inner.kill();
        task_events.lock().push(1);
        inner.breathe().await;
        task_events.lock().push(2);
    });
    runtime.run_until_idle();
    assert_eq!(*events.lock(), [1]);
    assert_eq!(runtime.task_count(), 0);
}
