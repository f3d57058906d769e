//! Hosts on a network of their own: a network namespace for each, and one for the switch between them. Nothing leads out.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::fd::OwnedFd;
use rustix::net::{AddressFamily, Protocol, RecvFlags, SocketFlags, SocketType, recv, socket_with, sockopt};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// `ETH_P_ALL` of linux/if_ether.h: frames of every protocol.
const ALL_PROTOCOLS: u16 = 3;
/// What the kernel keeps for a capture that is behind.
const CAPTURE_BUFFER: usize = 64 << 20;
/// How long a capture that has ended goes on: frames that were sent before may still come.
const LAST_FRAMES: Duration = Duration::from_secs(1);

/// Why no hosts can be made here, if so.
pub fn no_network_here() -> Option<&'static str> {
    /// One attempt for all tests: a second one at the same time would fail, and its test be skipped.
    static REASON: OnceLock<Option<&str>> = OnceLock::new();
    *REASON.get_or_init(|| {
        if !rustix::process::geteuid().is_root() {
            return Some("only root can make network namespaces");
        }
        let name = format!("ashlar-{}-probe", std::process::id());
        let made = ip(&["netns", "add", &name]).and_then(|()| ip(&["netns", "del", &name]));
        if made.is_err() { Some("no network namespace can be made") } else { None }
    })
}

/// Hosts that reach each other and nobody else. They go with this value.
#[derive(Debug)]
pub struct Network {
    /// What the names of its namespaces begin with.
    prefix: String,
    hosts: Vec<String>,
}

impl Network {
    pub fn of(hosts: Vec<String>) -> Result<Self> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let prefix = format!("ashlar-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let network = Self { prefix, hosts };
        let switch = network.namespace("switch");
        ip(&["netns", "add", &switch])?;
        ip(&["-n", &switch, "link", "add", "bridge", "up", "type", "bridge"])?;
        for host in &network.hosts {
            let namespace = network.namespace(host);
            let port = port(host);
            ip(&["netns", "add", &namespace])?;
            ip(&["-n", &switch, "link", "add", &port, "type", "veth", "peer", "name", "eth0", "netns", &namespace])?;
            ip(&["-n", &switch, "link", "set", &port, "up", "master", "bridge"])?;
            ip(&["-n", &namespace, "address", "add", &format!("{}/24", network.address(host)), "dev", "eth0"])?;
            ip(&["-n", &namespace, "address", "add", &format!("{}/64", network.ipv6(host)), "dev", "eth0", "nodad"])?;
            ip(&["-n", &namespace, "link", "set", "eth0", "up"])?;
            ip(&["-n", &namespace, "link", "set", "lo", "up"])?;
        }
        Ok(network)
    }

    /// The address of a host.
    pub fn address(&self, host: &str) -> Ipv4Addr {
        let at = self.hosts.iter().position(|known| known == host).expect("it is a host of this network");
        Ipv4Addr::new(10, 77, 0, u8::try_from(at + 1).expect("a few hosts"))
    }

    pub fn ipv6(&self, host: &str) -> Ipv6Addr {
        Ipv6Addr::new(0xfd77, 0, 0, 0, 0, 0, 0, self.address(host).octets()[3].into())
    }

    /// Gives every host this `/etc/hosts`, and no other source of names. Programs that run see a later change.
    pub fn set_names(&self, lines: &str) -> Result<()> {
        for host in &self.hosts {
            fs::create_dir_all(self.etc(host))?;
            fs::write(self.etc(host).join("hosts"), lines)?;
            fs::write(self.etc(host).join("nsswitch.conf"), "hosts: files\n")?;
        }
        Ok(())
    }

    /// Where `ip netns exec` finds files that replace those of `/etc`.
    fn etc(&self, host: &str) -> PathBuf {
        Path::new("/etc/netns").join(self.namespace(host))
    }

    /// Has the firewall of a host drop incoming packets that match an expression of nftables.
    pub fn block(&self, host: &str, packets: &str) -> Result<()> {
        let table =
            format!("table inet fault {{ chain input {{ type filter hook input priority 0; {packets} drop; }}; }}");
        ip(&["netns", "exec", &self.namespace(host), "nft", &table])
    }

    pub fn unblock(&self, host: &str) -> Result<()> {
        ip(&["netns", "exec", &self.namespace(host), "nft", "delete table inet fault"])
    }

    /// A command that runs a program on a host.
    pub fn command(&self, host: &str, program: &Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.namespace(host)]).arg(program);
        command
    }

    /// Pulls the cable of a host.
    pub fn unplug(&self, host: &str) -> Result<()> {
        ip(&["-n", &self.namespace("switch"), "link", "set", &port(host), "down"])
    }

    pub fn plug_in(&self, host: &str) -> Result<()> {
        ip(&["-n", &self.namespace("switch"), "link", "set", &port(host), "up"])
    }

    /// Keeps everything that goes over the switch from now on.
    pub fn capture(&self) -> Result<Capture> {
        let namespace = File::open(Path::new("/run/netns").join(self.namespace("switch")))?;
        // The namespace is that of a thread: this one ends with it.
        let opened = std::thread::spawn(move || -> Result<OwnedFd> {
            use std::os::fd::AsFd as _;
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
            let protocol = Protocol::from_raw(u32::from(ALL_PROTOCOLS.to_be()).try_into().expect("it is not zero"));
            let socket = socket_with(AddressFamily::PACKET, SocketType::RAW, SocketFlags::CLOEXEC, Some(protocol))?;
            sockopt::set_socket_recv_buffer_size_force(&socket, CAPTURE_BUFFER)?;
            sockopt::set_socket_timeout(&socket, sockopt::Timeout::Recv, Some(Duration::from_millis(50)))?;
            Ok(socket)
        });
        let socket = opened.join().expect("it does not panic")?;
        let ended = Arc::new(AtomicBool::new(false));
        let is_over = Arc::clone(&ended);
        let reader = std::thread::spawn(move || -> Result<Vec<u8>> {
            let mut frames = Vec::new();
            let mut frame = vec![0; 1 << 17];
            // Nodes talk all the time: there may never be a pause.
            let mut until = None;
            loop {
                match recv(&socket, &mut frame[..], RecvFlags::empty()) {
                    Ok((length, _)) => {
                        frames.extend_from_slice(&frame[..length]);
                        if is_over.load(Ordering::Relaxed)
                            && *until.get_or_insert_with(|| Instant::now() + LAST_FRAMES) < Instant::now()
                        {
                            return Ok(frames);
                        }
                    }
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {
                        if is_over.load(Ordering::Relaxed) {
                            return Ok(frames);
                        }
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        });
        Ok(Capture { ended, reader })
    }

    fn namespace(&self, host: &str) -> String {
        format!("{}-{host}", self.prefix)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for host in self.hosts.iter().map(String::as_str).chain(["switch"]) {
            // One that was not made yet is not there.
            let _ = ip(&["netns", "del", &self.namespace(host)]);
            let _ = fs::remove_dir_all(self.etc(host));
        }
    }
}

/// Frames that went over a switch.
#[derive(Debug)]
pub struct Capture {
    ended: Arc<AtomicBool>,
    reader: JoinHandle<Result<Vec<u8>>>,
}

impl Capture {
    /// Ends it: all frames, one behind the other.
    pub fn end(self) -> Result<Vec<u8>> {
        self.ended.store(true, Ordering::Relaxed);
        self.reader.join().expect("it does not panic")
    }
}

/// The port of the switch that a host is at.
fn port(host: &str) -> String {
    format!("to-{host}")
}

fn ip(arguments: &[&str]) -> Result<()> {
    let output = Command::new("ip").args(arguments).output().context("the program ip")?;
    ensure!(output.status.success(), "ip {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    Ok(())
}
