//! Each primitive with which programs wait must pass through the scheduler; a new toolchain or tokio can change that.

use std::collections::{BTreeSet, HashSet};
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use nonpoison::{Condvar, Mutex};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use virtual_os::{ExitStatus, Halt, Host, NetworkSettings, Process, SchedulerSettings, Settings};

const HOUR: Duration = Duration::from_secs(3600);
const SECOND: Duration = Duration::from_secs(1);
const PORT: u16 = 7;
const BUFFER: usize = 4096;

fn settings(seed: u64) -> Settings {
    let scheduler = SchedulerSettings { preempt_one_in: 2, stall_one_in: 100 };
    Settings { seed, scheduler, network: NetworkSettings { latency: Duration::from_micros(100), buffer: BUFFER } }
}

fn simulate<T: Send + 'static>(seed: u64, director: impl FnOnce() -> T + Send + 'static) -> T {
    virtual_os::run(settings(seed), director).expect("the simulation ends")
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime")
        .block_on(future)
}

fn start_echo_server(host: Host) -> Process {
    let process = host.spawn(move || {
        block_on(async {
            let listener = TcpListener::bind((host.address(), PORT)).await.expect("the port is free");
            while let Ok((stream, _)) = listener.accept().await {
                let (mut reader, mut writer) = stream.into_split();
                tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
            }
        });
    });
    thread::sleep(SECOND);
    process
}

async fn connect(host: Host) -> TcpStream {
    TcpStream::connect((host.address(), PORT)).await.expect("the server listens")
}

#[test]
fn waits_take_virtual_time() {
    let waits: [fn(); 7] = [
        || thread::sleep(HOUR),
        || thread::park_timeout(HOUR),
        || thread::spawn(|| thread::sleep(HOUR)).join().expect("no panic"),
        || {
            let signal = Arc::new((Mutex::new(()), Condvar::new()));
            let (guard, shared) = (signal.0.lock(), Arc::clone(&signal));
            thread::spawn(move || {
                thread::sleep(HOUR);
                shared.1.notify_one();
            });
            drop(signal.1.wait(guard));
        },
        || {
            let (_sender, receiver) = mpsc::channel::<()>();
            assert!(receiver.recv_timeout(HOUR).is_err());
        },
        || assert!(crossbeam_channel::never::<()>().recv_timeout(HOUR).is_err()),
        || block_on(async { tokio::time::sleep(HOUR).await }),
    ];
    for (index, wait) in waits.into_iter().enumerate() {
        let (monotonic, wall) = simulate(1, move || {
            let (monotonic, wall) = (Instant::now(), SystemTime::now());
            wait();
            (monotonic.elapsed(), wall.elapsed().expect("time advances"))
        });
        assert!(monotonic == wall && (HOUR..HOUR + SECOND).contains(&wall), "wait {index} took {wall:?}");
    }
}

/// Returns the order in which threads meet at a channel without a buffer, with their random bytes and hash orders.
fn interleaving(seed: u64) -> Vec<(u8, u64, Vec<u8>)> {
    simulate(seed, || {
        let (sender, receiver) = mpsc::sync_channel(0);
        for number in 0..4 {
            let sender = sender.clone();
            Host::new("host").spawn(move || {
                for _ in 0..20 {
                    let order = (0..8).collect::<HashSet<u8>>().into_iter().collect();
                    sender.send((number, getrandom::u64().expect("random bytes"), order)).expect("it is received");
                }
            });
        }
        receiver.iter().take(80).collect()
    })
}

#[test]
fn seed_determines_schedule_and_randomness() {
    assert_eq!(interleaving(1), interleaving(1));
    let schedule = |seed| interleaving(seed).into_iter().map(|(number, ..)| number).collect::<Vec<_>>();
    assert_ne!(schedule(1), schedule(2));
}

#[test]
fn deadlock_is_reported() {
    assert_eq!(virtual_os::run(settings(1), thread::park), Err(Halt::Deadlock));
}

#[test]
fn paused_and_killed_processes_do_not_run() {
    let counts = simulate(1, || {
        let counter = Arc::new(Mutex::new(0));
        let shared = Arc::clone(&counter);
        let process = Host::new("host").spawn(move || {
            loop {
                thread::sleep(SECOND);
                *shared.lock() += 1;
            }
        });
        [Process::resume, Process::pause, Process::resume, Process::kill].map(|signal| {
            signal(process);
            thread::sleep(SECOND * 5 / 2);
            *counter.lock()
        })
    });
    assert_eq!(counts, [2, 2, 5, 5]);
}

#[test]
fn suspension_stops_timeouts_but_not_the_wall_clock() {
    let seconds = simulate(1, || {
        let (host, (sender, receiver)) = (Host::new("host"), mpsc::channel());
        host.spawn(move || {
            let (monotonic, wall) = (Instant::now(), SystemTime::now());
            for _ in 0..2 {
                thread::park_timeout(2 * SECOND);
                sender.send([monotonic.elapsed(), wall.elapsed().expect("it is later")]).expect("the director waits");
            }
        });
        thread::sleep(SECOND);
        host.suspend(HOUR);
        [(); 2].map(|()| receiver.recv().expect("the process runs").map(|time| time.as_secs()))
    });
    assert_eq!(seconds, [[2, 3602], [4, 3604]]);
}

#[test]
fn abort_ends_only_its_process() {
    let status = simulate(1, || {
        let process = Host::new("host").spawn(|| std::process::abort());
        thread::sleep(SECOND);
        process.exit_status()
    });
    assert_eq!(status, Some(ExitStatus::Aborted));
}

#[test]
fn stream_survives_full_buffers_and_a_partition() {
    let echo = |seed| {
        simulate(seed, || {
            let server = Host::new("server");
            start_echo_server(server);
            block_on(async {
                let sent: Vec<u8> = (0..50 * BUFFER).map(|index| (index % 251) as u8).collect();
                let (mut reader, mut writer) = connect(server).await.into_split();
                let (bytes, mut received) = (sent.clone(), Vec::new());
                server.cut_link(Host::current());
                tokio::spawn(async move { writer.write_all(&bytes).await });
                assert!(timeout(10 * SECOND, reader.read_u8()).await.is_err());
                server.mend_link(Host::current());
                reader.read_to_end(&mut received).await.expect("the stream ends");
                assert!(received == sent);
            });
            virtual_os::progress()
        })
    };
    assert_eq!(echo(3), echo(3));
    assert_ne!(echo(3), echo(4));
}

#[test]
fn kill_closes_connections_and_power_cut_does_not() {
    simulate(1, || {
        let server = Host::new("server");
        block_on(async {
            let process = start_echo_server(server);
            let mut stream = connect(server).await;
            tokio::time::sleep(SECOND).await;
            process.kill();
            assert_eq!(stream.read(&mut [0]).await.expect("an orderly end"), 0);
            let refusal = TcpStream::connect((server.address(), PORT)).await.expect_err("nothing listens");
            assert_eq!(refusal.kind(), ErrorKind::ConnectionRefused);

            start_echo_server(server);
            let mut stream = connect(server).await;
            server.power_off().expect("there is no disk");
            stream.write_u8(1).await.expect("the byte is buffered");
            assert!(timeout(30 * SECOND, stream.read_u8()).await.is_err());
            server.power_on();
            assert_eq!(stream.read_u8().await.expect_err("the host has rebooted").kind(), ErrorKind::ConnectionReset);
        });
    });
}

/// Returns all distinct results of `inspect` after `program` and a power cut, over many seeds.
fn crash_outcomes<T: Ord + Send + 'static>(program: fn(&Path), inspect: fn(&Path) -> T) -> BTreeSet<T> {
    let outcome = |seed| {
        let directory = tempfile::tempdir().expect("a directory");
        let root = directory.path().canonicalize().expect("it exists").join("disk");
        fs::create_dir(&root).expect("created");
        simulate(seed, move || {
            let host = Host::new("host");
            host.attach(&root, 1 << 30).expect("attached");
            program(&root);
            host.power_off().expect("the tree is rebuilt");
            inspect(&root)
        })
    };
    (0..60).map(outcome).collect()
}

fn sync(path: &Path) {
    File::open(path).and_then(|file| file.sync_all()).expect("synced");
}

fn write_durably(path: &Path, bytes: &[u8]) {
    fs::write(path, bytes).expect("written");
    sync(path);
    sync(path.parent().expect("a directory"));
}

#[test]
fn power_cut_keeps_synced_bytes_and_any_subset_of_other_sectors() {
    let outcomes = crash_outcomes(
        |root| {
            write_durably(&root.join("file"), &[1; 1536]);
            File::options()
                .write(true)
                .open(root.join("file"))
                .and_then(|mut file| file.write_all(&[2; 1024]))
                .expect("written");
        },
        |root| fs::read(root.join("file")).expect("it exists").into_iter().step_by(512).collect::<Vec<_>>(),
    );
    assert_eq!(outcomes, [[1, 1, 1], [1, 2, 1], [2, 1, 1], [2, 2, 1]].map(Vec::from).into());
}

#[test]
fn synced_file_can_lose_its_name() {
    let program = |root: &Path| {
        fs::write(root.join("file"), "a").expect("written");
        sync(&root.join("file"));
    };
    assert_eq!(
        crash_outcomes(program, |root| fs::read_to_string(root.join("file")).ok()),
        [None, Some("a".into())].into()
    );
}

#[test]
fn renames_are_atomic() {
    let outcomes = crash_outcomes(
        |root| {
            write_durably(&root.join("moved"), b"moved");
            write_durably(&root.join("replaced"), b"old");
            fs::create_dir(root.join("directory")).expect("created");
            fs::rename(root.join("moved"), root.join("directory/moved")).expect("renamed");
            fs::write(root.join("new"), "new").expect("written");
            sync(&root.join("new"));
            fs::rename(root.join("new"), root.join("replaced")).expect("renamed");
        },
        |root| {
            let names = ["moved", "directory/moved"].map(|name| root.join(name).exists());
            (names, fs::read_to_string(root.join("replaced")).expect("one version exists"))
        },
    );
    let expected = [[false, true], [true, false]]
        .into_iter()
        .flat_map(|names| ["new", "old"].map(|text| (names, text.to_owned())));
    assert_eq!(outcomes, expected.collect());
}

#[test]
fn bytes_are_found_only_while_durable_and_present() {
    let directory = tempfile::tempdir().expect("a directory");
    let root = directory.path().canonicalize().expect("it exists");
    let counts = simulate(1, move || {
        let (disk, file) = (Host::new("host").attach(&root, 1 << 30).expect("attached"), root.join("file"));
        let write = |bytes: &[u8]| fs::write(&file, bytes).expect("written");
        let steps: [&dyn Fn(); 4] = [&|| write(b"some bytes"), &|| sync(&file), &|| sync(&root), &|| write(b"others")];
        steps.map(|step| {
            step();
            disk.find_durable(b"bytes").len()
        })
    });
    assert_eq!(counts, [0, 0, 1, 0]);
}
