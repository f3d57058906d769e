//! An isolated machine made of Linux namespaces, for commands with fixed ports and paths such as those in the
//! documentation.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::cluster::binary;
use crate::wait::DEADLINE;

/// The init script of the machine. It prints its pid on the host and runs until its stdin closes.
///
/// `$1` becomes `/tmp`, `$2` becomes the command `ashlar`, and the sources `$3` are mounted at `$4`. The binary and the
/// sources may be below `/tmp` or `/mnt`, so these are mounted over last.
const INIT_SCRIPT: &str = r#"
read -r outside rest </proc/self/stat
mount -t proc proc /proc && ip link set lo up || exit
for directory in /etc /usr/sbin; do
  mount -t tmpfs machine /mnt && cp -a $directory/. /mnt && mount --move /mnt $directory || exit
done
# Only the system accounts of the host remain, and nothing of an installed Ashlar.
for file in /etc/passwd /etc/group; do
  awk -F: '$3 < 900 || $3 == 65534' $file >$file.new && mv $file.new $file || exit
done
rm -f /etc/nsswitch.conf && printf 'passwd: files\ngroup: files\nhosts: files dns\n' >/etc/nsswitch.conf || exit
rm -rf /etc/ashlar /etc/fstab /usr/sbin/ashlar /usr/sbin/mount*.ashlar && touch /etc/fstab || exit
touch /usr/sbin/ashlar && mount --bind "$2" /usr/sbin/ashlar && mount --bind "$3" "$4" || exit
mount --bind "$1" /tmp && mount -t tmpfs machine /mnt || exit
echo "bob:x:1001:1001::/:/bin/sh" >>/etc/passwd && echo "bob:x:1001:" >>/etc/group || exit
echo $outside
read -r end
"#;
/// The directory of the sources on the machine.
const SOURCES: &str = "/usr/src";
/// The marker that precedes the exit code of each command.
const EXIT_MARKER: &str = "--- ended with ";

/// Returns the reason why namespaces are unavailable on this host, or `None` if they work.
pub fn no_machine_here() -> Option<&'static str> {
    if !rustix::process::geteuid().is_root() {
        return Some("only root can make namespaces");
    }
    let probe = Command::new("unshare").args(["--mount", "--net", "--pid", "--fork", "true"]).output();
    if probe.is_ok_and(|probe| probe.status.success()) { None } else { Some("no namespaces can be made") }
}

/// A group of processes with a private loopback network, `/tmp`, `/mnt`, `/etc` and `/usr/sbin`, which is destroyed on
/// drop. `ashlar` is the binary under test, and a user bob (1001) exists.
#[derive(Debug)]
pub struct Machine {
    init: Child,
    /// The host pid of the machine's init process.
    pid: String,
    _tmp: TempDir,
}

impl Machine {
    pub fn start() -> Result<Self> {
        let tmp = tempfile::Builder::new().prefix("ashlar-machine-").tempdir()?;
        fs::set_permissions(tmp.path(), std::os::unix::fs::PermissionsExt::from_mode(0o1777))?;
        let mut command = Command::new("unshare");
        command.args(["--mount", "--net", "--pid", "--fork", "--kill-child", "sh", "-c", INIT_SCRIPT, "sh"]);
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("the crate has no parent directory")?;
        let mut init = command
            .args([tmp.path(), binary(), sources, Path::new(SOURCES)])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut pid = String::new();
        BufReader::new(init.stdout.take().expect("stdout is piped")).read_line(&mut pid)?;
        let machine = Self { init, pid: pid.trim_end().to_owned(), _tmp: tmp };
        ensure!(!machine.pid.is_empty(), "the machine did not start");
        Ok(machine)
    }

    /// Opens a root shell in the source directory.
    pub fn terminal(&self) -> Result<Terminal> {
        self.terminal_as(0)
    }

    /// Opens a shell of the user bob in `/`.
    pub fn terminal_of_bob(&self) -> Result<Terminal> {
        self.terminal_as(1001)
    }

    fn terminal_as(&self, uid: u32) -> Result<Terminal> {
        let mut command = Command::new("nsenter");
        command.args(["--mount", "--net", "--pid", "--target", &self.pid]);
        command.arg(format!("--setuid={uid}")).arg(format!("--setgid={uid}")).arg("sh");
        command.env("PATH", format!("/usr/sbin:{}", std::env::var("PATH")?));
        command.env_remove("ASHLAR_CONFIG").env_remove("ASHLAR_CLUSTER");
        let mut shell = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let input = shell.stdin.take();
        let output = shell.stdout.take().expect("stdout is piped");
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            let lines = BufReader::new(output).lines().map_while(Result::ok);
            lines.take_while(|line| sender.send(line.clone()).is_ok()).for_each(drop);
        });
        let mut terminal = Terminal { shell, input: input.expect("stdin is piped"), lines };
        terminal.run("exec 2>&1")?;
        if uid == 0 {
            terminal.run(&format!("cd {SOURCES}"))?;
        }
        Ok(terminal)
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // Closing its stdin ends the init process, and the kernel then kills all others.
        drop(self.init.stdin.take());
        let _ = self.init.wait();
    }
}

/// A shell that keeps its variables and its directory from one command to the next.
#[derive(Debug)]
pub struct Terminal {
    shell: Child,
    input: ChildStdin,
    lines: Receiver<String>,
}

impl Terminal {
    /// Runs a command and returns its output. Fails if the command does.
    pub fn run(&mut self, command: &str) -> Result<String> {
        let (code, output) = self.try_run(command)?;
        ensure!(code == 0, "{command}: exited with {code}: {output}");
        Ok(output)
    }

    /// Runs a command, and returns its exit code and output.
    pub fn try_run(&mut self, command: &str) -> Result<(i32, String)> {
        self.send_command(command)?;
        self.wait_for_exit().with_context(|| command.to_owned())
    }

    /// Starts a long-running command, and waits for an output line that starts with `ready_prefix`.
    pub fn start(&mut self, command: &str, ready_prefix: &str) -> Result<()> {
        self.send_command(command)?;
        let mut output = String::new();
        loop {
            let line = self.next_line().with_context(|| format!("{command}: {output}"))?;
            if line.starts_with(ready_prefix) {
                return Ok(());
            }
            ensure!(!line.starts_with(EXIT_MARKER), "{command}: {output}{line}");
            output += &format!("{line}\n");
        }
    }

    /// Sends SIGINT to the running command, which must then exit successfully.
    pub fn interrupt(&mut self) -> Result<()> {
        let mut pid = self.shell.id().to_string();
        while let Some(child) = first_child(&pid)? {
            pid = child;
        }
        kill_process(Pid::from_raw(pid.parse()?).context("invalid pid")?, Signal::INT)?;
        let (code, output) = self.wait_for_exit()?;
        ensure!(code == 0, "the command exited with {code} after SIGINT: {output}");
        Ok(())
    }

    fn send_command(&mut self, command: &str) -> Result<()> {
        // Redirect stdin, so that the command cannot consume the following ones.
        Ok(write!(self.input, "{{ {command}\n}} </dev/null\nprintf '\\n{EXIT_MARKER}%s\\n' $?\n")?)
    }

    fn wait_for_exit(&mut self) -> Result<(i32, String)> {
        let mut lines = Vec::new();
        loop {
            let line = self.next_line().with_context(|| lines.join("\n"))?;
            if let Some(code) = line.strip_prefix(EXIT_MARKER) {
                // Drop the line break that was printed before the marker.
                if lines.last().is_some_and(String::is_empty) {
                    lines.pop();
                }
                let output = lines.iter().map(|line| format!("{line}\n")).collect();
                return Ok((code.parse()?, output));
            }
            lines.push(line);
        }
    }

    fn next_line(&self) -> Result<String> {
        self.lines.recv_timeout(DEADLINE).context("no further output from the terminal")
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.shell.kill();
        let _ = self.shell.wait();
    }
}

fn first_child(pid: &str) -> Result<Option<String>> {
    let path = format!("/proc/{pid}/task/{pid}/children");
    let children = fs::read_to_string(&path).or_else(|error| bail!("{path}: {error}"))?;
    Ok(children.split_whitespace().next().map(str::to_owned))
}
