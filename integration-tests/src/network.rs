//! An isolated virtual network, with one network namespace per host and one for the switch.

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
/// The size of the kernel's receive buffer for a capture, in bytes.
const CAPTURE_BUFFER: usize = 64 << 20;
/// The time for which a stopped capture keeps reading frames that are still in flight.
const CAPTURE_LINGER: Duration = Duration::from_secs(1);

/// Returns the reason why network namespaces are unavailable on this machine, or `None` if they work.
pub fn no_network_here() -> Option<&'static str> {
    /// The result of the only probe. A concurrent second probe would fail and skip its test.
    static REASON: OnceLock<Option<&str>> = OnceLock::new();
    *REASON.get_or_init(|| {
        if !rustix::process::geteuid().is_root() {
            return Some("only root can make network namespaces");
        }
        let name = format!("ashlar-{}-probe", std::process::id());
        let probe = ip(&["netns", "add", &name]).and_then(|()| ip(&["netns", "del", &name]));
        if probe.is_err() { Some("no network namespace can be made") } else { None }
    })
}

/// A set of hosts that can reach only each other. Their namespaces are deleted on drop.
#[derive(Debug)]
pub struct VirtualNetwork {
    /// The name prefix of the namespaces.
    prefix: String,
    hosts: Vec<String>,
}

impl VirtualNetwork {
    pub fn new(hosts: Vec<String>) -> Result<Self> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let prefix = format!("ashlar-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let network = Self { prefix, hosts };
        let switch = network.namespace("switch");
        ip(&["netns", "add", &switch])?;
        ip(&["-n", &switch, "link", "add", "bridge", "up", "type", "bridge"])?;
        for host in &network.hosts {
            let namespace = network.namespace(host);
            let port = switch_port(host);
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

    /// Returns the IPv4 address of a host.
    pub fn address(&self, host: &str) -> Ipv4Addr {
        let index = self.hosts.iter().position(|name| name == host).expect("unknown host");
        Ipv4Addr::new(10, 77, 0, u8::try_from(index + 1).expect("at most 255 hosts"))
    }

    pub fn ipv6(&self, host: &str) -> Ipv6Addr {
        Ipv6Addr::new(0xfd77, 0, 0, 0, 0, 0, 0, self.address(host).octets()[3].into())
    }

    /// Installs `lines` as `/etc/hosts` and as the only name source on every host. Running programs see later changes.
    pub fn set_names(&self, lines: &str) -> Result<()> {
        for host in &self.hosts {
            fs::create_dir_all(self.etc_dir(host))?;
            fs::write(self.etc_dir(host).join("hosts"), lines)?;
            fs::write(self.etc_dir(host).join("nsswitch.conf"), "hosts: files\n")?;
        }
        Ok(())
    }

    /// Returns the directory whose files `ip netns exec` mounts over those in `/etc`.
    fn etc_dir(&self, host: &str) -> PathBuf {
        Path::new("/etc/netns").join(self.namespace(host))
    }

    /// Drops the incoming packets of a host that match an nftables expression.
    pub fn block(&self, host: &str, packets: &str) -> Result<()> {
        let table =
            format!("table inet fault {{ chain input {{ type filter hook input priority 0; {packets} drop; }}; }}");
        ip(&["netns", "exec", &self.namespace(host), "nft", &table])
    }

    pub fn unblock(&self, host: &str) -> Result<()> {
        ip(&["netns", "exec", &self.namespace(host), "nft", "delete table inet fault"])
    }

    /// Returns a command that runs a program on a host.
    pub fn command(&self, host: &str, program: &Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.namespace(host)]).arg(program);
        command
    }

    /// Disconnects a host from the switch.
    pub fn unplug(&self, host: &str) -> Result<()> {
        ip(&["-n", &self.namespace("switch"), "link", "set", &switch_port(host), "down"])
    }

    pub fn plug_in(&self, host: &str) -> Result<()> {
        ip(&["-n", &self.namespace("switch"), "link", "set", &switch_port(host), "up"])
    }

    /// Starts capturing all frames that pass the switch.
    pub fn capture(&self) -> Result<Capture> {
        let namespace = File::open(Path::new("/run/netns").join(self.namespace("switch")))?;
        // Entering a namespace affects the calling thread, so use a temporary one.
        let socket_thread = std::thread::spawn(move || -> Result<OwnedFd> {
            use std::os::fd::AsFd as _;
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
            let protocol =
                Protocol::from_raw(u32::from(ALL_PROTOCOLS.to_be()).try_into().expect("the protocol is nonzero"));
            let socket = socket_with(AddressFamily::PACKET, SocketType::RAW, SocketFlags::CLOEXEC, Some(protocol))?;
            sockopt::set_socket_recv_buffer_size_force(&socket, CAPTURE_BUFFER)?;
            sockopt::set_socket_timeout(&socket, sockopt::Timeout::Recv, Some(Duration::from_millis(50)))?;
            Ok(socket)
        });
        let socket = socket_thread.join().expect("the capture thread panicked")?;
        let stop = Arc::new(AtomicBool::new(false));
        let should_stop = Arc::clone(&stop);
        let reader = std::thread::spawn(move || -> Result<Vec<u8>> {
            let mut frames = Vec::new();
            let mut frame = vec![0; 1 << 17];
            // Nodes send traffic constantly, so the receive timeout alone may never end the capture.
            let mut deadline = None;
            loop {
                match recv(&socket, &mut frame[..], RecvFlags::empty()) {
                    Ok((length, _)) => {
                        frames.extend_from_slice(&frame[..length]);
                        if should_stop.load(Ordering::Relaxed)
                            && *deadline.get_or_insert_with(|| Instant::now() + CAPTURE_LINGER) < Instant::now()
                        {
                            return Ok(frames);
                        }
                    }
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {
                        if should_stop.load(Ordering::Relaxed) {
                            return Ok(frames);
                        }
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        });
        Ok(Capture { stop, reader })
    }

    fn namespace(&self, host: &str) -> String {
        format!("{}-{host}", self.prefix)
    }
}

impl Drop for VirtualNetwork {
    fn drop(&mut self) {
        for host in self.hosts.iter().map(String::as_str).chain(["switch"]) {
            // The namespace may not exist if the setup failed.
            let _ = ip(&["netns", "del", &self.namespace(host)]);
            let _ = fs::remove_dir_all(self.etc_dir(host));
        }
    }
}

/// A running capture of the frames on a switch.
#[derive(Debug)]
pub struct Capture {
    stop: Arc<AtomicBool>,
    reader: JoinHandle<Result<Vec<u8>>>,
}

impl Capture {
    /// Stops the capture and returns all frames, concatenated.
    pub fn end(self) -> Result<Vec<u8>> {
        self.stop.store(true, Ordering::Relaxed);
        self.reader.join().expect("the capture thread panicked")
    }
}

/// Returns the name of the switch port of a host.
fn switch_port(host: &str) -> String {
    format!("to-{host}")
}

fn ip(arguments: &[&str]) -> Result<()> {
    let output = Command::new("ip").args(arguments).output().context("running ip")?;
    ensure!(output.status.success(), "ip {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    Ok(())
}
