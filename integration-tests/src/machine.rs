//! A machine of its own, for commands with fixed ports and paths, such as those of the documentation.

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

/// Prints the process id that the machine has outside, and waits for the end. `$1` becomes `/tmp`, `$2` the command `ashlar`, and
/// the sources `$3` appear at `$4`. Both may be below `/tmp` or `/mnt`, so these are covered last.
const BOOT: &str = r#"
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
/// Precedes the exit code of each command.
const END: &str = "--- ended with ";

/// Why no machine can be made here, if so.
pub fn no_machine_here() -> Option<&'static str> {
    if !rustix::process::geteuid().is_root() {
        return Some("only root can make namespaces");
    }
    let made = Command::new("unshare").args(["--mount", "--net", "--pid", "--fork", "true"]).output();
    if made.is_ok_and(|made| made.status.success()) { None } else { Some("no namespaces can be made") }
}

/// Processes with their own loopback network, `/tmp`, `/mnt`, `/etc` and `/usr/sbin`. All of it ends with this value. `ashlar` is
/// the program under test, and there is a user bob (1001).
#[derive(Debug)]
pub struct Machine {
    boot: Child,
    /// Of its first process.
    pid: String,
    _tmp: TempDir,
}

impl Machine {
    pub fn start() -> Result<Self> {
        let tmp = tempfile::Builder::new().prefix("ashlar-machine-").tempdir()?;
        fs::set_permissions(tmp.path(), std::os::unix::fs::PermissionsExt::from_mode(0o1777))?;
        let mut command = Command::new("unshare");
        command.args(["--mount", "--net", "--pid", "--fork", "--kill-child", "sh", "-c", BOOT, "sh"]);
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("the crate is in the workspace")?;
        let mut boot = command
            .args([tmp.path(), binary(), sources, Path::new(SOURCES)])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut pid = String::new();
        BufReader::new(boot.stdout.take().expect("it is piped")).read_line(&mut pid)?;
        let machine = Self { boot, pid: pid.trim_end().to_owned(), _tmp: tmp };
        ensure!(!machine.pid.is_empty(), "the machine did not start");
        Ok(machine)
    }

    /// A shell of root, in the directory of the sources.
    pub fn terminal(&self) -> Result<Terminal> {
        self.terminal_of(0)
    }

    /// A shell of the user bob, in `/`.
    pub fn terminal_of_bob(&self) -> Result<Terminal> {
        self.terminal_of(1001)
    }

    fn terminal_of(&self, user: u32) -> Result<Terminal> {
        let mut command = Command::new("nsenter");
        command.args(["--mount", "--net", "--pid", "--target", &self.pid]);
        command.arg(format!("--setuid={user}")).arg(format!("--setgid={user}")).arg("sh");
        command.env("PATH", format!("/usr/sbin:{}", std::env::var("PATH")?));
        command.env_remove("ASHLAR_CONFIG").env_remove("ASHLAR_CLUSTER");
        let mut shell = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let input = shell.stdin.take();
        let output = shell.stdout.take().expect("it is piped");
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            let lines = BufReader::new(output).lines().map_while(Result::ok);
            lines.take_while(|line| sender.send(line.clone()).is_ok()).for_each(drop);
        });
        let mut terminal = Terminal { shell, input: input.expect("it is piped"), lines };
        terminal.run("exec 2>&1")?;
        if user == 0 {
            terminal.run(&format!("cd {SOURCES}"))?;
        }
        Ok(terminal)
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // The first process of the machine reads the end of its input, and takes all others with it.
        drop(self.boot.stdin.take());
        let _ = self.boot.wait();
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
    /// What a command prints, which must succeed.
    pub fn run(&mut self, command: &str) -> Result<String> {
        let (code, output) = self.try_run(command)?;
        ensure!(code == 0, "{command}: ended with {code}: {output}");
        Ok(output)
    }

    /// The exit code of a command and what it prints.
    pub fn try_run(&mut self, command: &str) -> Result<(i32, String)> {
        self.enter(command)?;
        self.end().with_context(|| command.to_owned())
    }

    /// Starts a command that goes on, and waits for a line that begins like this.
    pub fn start(&mut self, command: &str, ready: &str) -> Result<()> {
        self.enter(command)?;
        let mut output = String::new();
        loop {
            let line = self.line().with_context(|| format!("{command}: {output}"))?;
            if line.starts_with(ready) {
                return Ok(());
            }
            ensure!(!line.starts_with(END), "{command}: {output}{line}");
            output += &format!("{line}\n");
        }
    }

    /// Ctrl-C for the command that was started, which must end with success.
    pub fn interrupt(&mut self) -> Result<()> {
        let mut process = self.shell.id().to_string();
        while let Some(child) = first_child(&process)? {
            process = child;
        }
        kill_process(Pid::from_raw(process.parse()?).context("a process has an id")?, Signal::INT)?;
        let (code, output) = self.end()?;
        ensure!(code == 0, "after Ctrl-C it ended with {code}: {output}");
        Ok(())
    }

    fn enter(&mut self, command: &str) -> Result<()> {
        // What reads its input must not read the next command.
        Ok(write!(self.input, "{{ {command}\n}} </dev/null\nprintf '\\n{END}%s\\n' $?\n")?)
    }

    fn end(&mut self) -> Result<(i32, String)> {
        let mut lines = Vec::new();
        loop {
            let line = self.line().with_context(|| lines.join("\n"))?;
            if let Some(code) = line.strip_prefix(END) {
                // The line break before the end.
                if lines.last().is_some_and(String::is_empty) {
                    lines.pop();
                }
                let output = lines.iter().map(|line| format!("{line}\n")).collect();
                return Ok((code.parse()?, output));
            }
            lines.push(line);
        }
    }

    fn line(&self) -> Result<String> {
        self.lines.recv_timeout(DEADLINE).context("the terminal printed nothing more")
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.shell.kill();
        let _ = self.shell.wait();
    }
}

fn first_child(process: &str) -> Result<Option<String>> {
    let path = format!("/proc/{process}/task/{process}/children");
    let children = fs::read_to_string(&path).or_else(|error| bail!("{path}: {error}"))?;
    Ok(children.split_whitespace().next().map(str::to_owned))
}
