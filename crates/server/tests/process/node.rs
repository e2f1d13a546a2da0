//! A node as a child process.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use tokio::io::AsyncReadExt;
use tokio_postgres::{CancelToken, Client, NoTls};

/// For everything that a node does at once on a quiet machine; a busy one may take its time.
pub const DEADLINE: Duration = Duration::from_secs(60);

/// Between two looks at a condition.
const POLL: Duration = Duration::from_millis(10);

const PROGRAM: &str = env!("CARGO_BIN_EXE_phantomdb");

pub struct Node {
    child: Child,
    stdout: mpsc::Receiver<String>,
    stderr: PathBuf,
    is_proxy: bool,
    pub sql: SocketAddr,
    pub http: SocketAddr,
}

pub type Connection = tokio::task::JoinHandle<Result<(), tokio_postgres::Error>>;

/// How a process ended.
#[derive(Debug)]
pub struct Ended {
    pub status: ExitStatus,
    /// Lines of stdout after the first.
    pub more_stdout: Vec<String>,
    pub stderr: String,
}

/// An address for a node that stops and starts again. It stays bound as long as the tests run, without listening: so the
/// system gives it to nobody who asks for any port, and a node that asks for this one gets it.
pub fn free_address() -> String {
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("an option");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let address = socket.local_addr().expect("an address");
    std::mem::forget(socket);
    address.to_string()
}

/// `phantomdb start` on a folder, not yet run.
pub fn start(folder: &Path) -> Command {
    start_on(folder, "127.0.0.1:0")
}

/// The same with another address for SQL.
pub fn start_on(folder: &Path, sql_addr: &str) -> Command {
    let mut command = Command::new(PROGRAM);
    command.arg("start").args(arguments(folder, sql_addr));
    command
}

/// What `start` is given: ports that the system chooses, and an end when the test ends.
pub fn arguments(folder: &Path, sql_addr: &str) -> Vec<String> {
    let folder = folder.join("data").display().to_string();
    let addresses = ["--sql-addr", sql_addr, "--http-addr", "127.0.0.1:0"];
    let mut arguments = vec![
        "--until-stdin-ends".to_string(),
        "--data".to_string(),
        folder,
    ];
    arguments.extend(addresses.map(str::to_string));
    arguments
}

pub fn program() -> &'static str {
    PROGRAM
}

impl Node {
    /// A node on `folder`, ready. What it says on stderr goes to a file there.
    pub fn start(folder: &Path) -> Node {
        Node::run(start(folder), folder).unwrap_or_else(|ended| panic!("no start: {ended:?}"))
    }

    /// Runs a command until its ready line, or until it ends without one.
    pub fn run(mut command: Command, folder: &Path) -> Result<Node, Ended> {
        let stderr = folder.join("stderr");
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(&stderr).expect("a file"))
            .spawn()
            .expect("the program starts");
        let lines = BufReader::new(child.stdout.take().expect("stdout is piped")).lines();
        let (sender, stdout) = mpsc::channel();
        std::thread::spawn(move || lines.map_while(Result::ok).all(|l| sender.send(l).is_ok()));
        let ready = match stdout.recv_timeout(DEADLINE) {
            Ok(line) => line,
            Err(mpsc::RecvTimeoutError::Timeout) => panic!("not ready after {DEADLINE:?}"),
            Err(mpsc::RecvTimeoutError::Disconnected) => {
                return Err(ended(&mut child, &stdout, &stderr));
            }
        };
        // PhantomDB 0.1.0 is ready: postgres://phantom@HOST:PORT/phantom (console: http://HOST:PORT/)
        let address = |before: &str, after: char| -> SocketAddr {
            let (_, rest) = ready.split_once(before).expect("the ready line's shape");
            let (address, _) = rest.split_once(after).expect("the ready line's shape");
            address.parse().expect("an address")
        };
        let (sql, http) = (address("phantom@", '/'), address("http://", '/'));
        Ok(Node {
            child,
            stdout,
            stderr,
            is_proxy: ready.contains("proxy is ready"),
            sql,
            http,
        })
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Waits while a node takes no sessions, as when its cluster has no lease holder. A proxy is to spare its clients that.
    pub async fn connect(&self) -> Client {
        let began = Instant::now();
        loop {
            let error = match self.try_connect().await {
                Ok((client, _)) => return client,
                Err(error) => error,
            };
            let passes = state(&error) == "57P03" && !self.is_proxy;
            assert!(passes && began.elapsed() < DEADLINE, "{error:?}");
            tokio::time::sleep(POLL).await;
        }
    }

    /// A client, and what its connection ends with.
    pub async fn try_connect(&self) -> Result<(Client, Connection), tokio_postgres::Error> {
        let url = format!("postgres://phantom@{}/phantom", self.sql);
        let (client, connection) = tokio_postgres::connect(&url, NoTls).await?;
        Ok((client, tokio::spawn(connection)))
    }

    /// Status line and body of `GET path`.
    pub fn get(&self, path: &str) -> (String, String) {
        let mut stream = TcpStream::connect(self.http).expect("HTTP listens");
        stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
        let request = format!("GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("a request");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        let (head, body) = answer.split_once("\r\n\r\n").expect("HTTP's shape");
        let status = head.lines().next().unwrap_or_default().to_string();
        (status, body.to_string())
    }

    /// The value of a metric, named with its labels.
    pub fn metric(&self, name: &str) -> f64 {
        let value = self.try_metric(name);
        value.unwrap_or_else(|| panic!("no {name} in\n{}", self.get("/metrics").1))
    }

    pub fn try_metric(&self, name: &str) -> Option<f64> {
        self.get("/metrics").1.lines().find_map(|line| {
            let (found, value) = line.rsplit_once(' ')?;
            (found == name).then(|| value.parse().expect("a number"))
        })
    }

    /// The next lines that it says after its ready line.
    pub fn said(&self, lines: usize) -> Vec<String> {
        let line = |_| self.stdout.recv_timeout(DEADLINE).expect("a line");
        (0..lines).map(line).collect()
    }

    pub fn signal(&self, name: &str) {
        let sent = Command::new("kill")
            .args([format!("-{name}"), self.pid().to_string()])
            .status();
        assert!(sent.expect("kill is there").success());
    }

    /// Pauses it, and returns once it does nothing any more: on a busy machine that takes a moment.
    pub async fn pause(&self) {
        self.signal("STOP");
        self.until_threads_are(|state| state == "T").await;
    }

    /// Returns once none of its threads computes or waits for a processor.
    pub async fn until_idle(&self) {
        self.until_threads_are(|state| state != "R").await;
    }

    async fn until_threads_are(&self, is_wanted: fn(&str) -> bool) {
        let are_wanted = || {
            let threads = std::fs::read_dir(format!("/proc/{}/task", self.pid()));
            let threads = threads.expect("it runs").flatten();
            let mut stats = threads.filter_map(|thread| stat(&thread.path()));
            stats.all(|fields| is_wanted(&fields[0]))
        };
        let began = Instant::now();
        while !are_wanted() {
            assert!(began.elapsed() < DEADLINE, "it goes on");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// The time that its threads have computed.
    fn processor_time(&self) -> Duration {
        let fields = stat(Path::new(&format!("/proc/{}", self.pid()))).expect("it runs");
        let ticks = |at: usize| fields[at].parse::<u64>().expect("a number");
        Duration::from_millis(10 * (ticks(11) + ticks(12)))
    }

    /// Tells how long it has worked from now on: not while it has waited for a processor that other tests had.
    pub fn stopwatch(&self) -> impl Fn() -> Duration {
        let (began, before) = (Instant::now(), self.processor_time());
        move || began.elapsed().min(self.processor_time() - before)
    }

    /// Waits for the end.
    pub fn ended(mut self) -> Ended {
        ended(&mut self.child, &self.stdout, &self.stderr)
    }

    /// Stops it as an operator does.
    pub fn stop(self) {
        self.signal("TERM");
        let ended = self.ended();
        assert!(ended.status.success(), "{ended:?}");
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// What the kernel says of a process or a thread, from its state on (`proc_pid_stat(5)`).
fn stat(folder: &Path) -> Option<Vec<String>> {
    let line = std::fs::read_to_string(folder.join("stat")).ok()?;
    let fields = line.rsplit_once(')')?.1.split_whitespace();
    Some(fields.map(str::to_owned).collect())
}

fn ended(child: &mut Child, stdout: &mpsc::Receiver<String>, stderr: &Path) -> Ended {
    let status = eventually("the process ends", || {
        child.try_wait().expect("a child of this process")
    });
    Ended {
        status,
        more_stdout: stdout.iter().collect(),
        stderr: std::fs::read_to_string(stderr).expect("a file"),
    }
}

/// Asks until there is an answer.
pub fn eventually<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(began.elapsed() < DEADLINE, "not after {DEADLINE:?}: {what}");
        std::thread::sleep(POLL);
    }
}

/// Sends a cancel request and waits until the server has acted and hung up, as libpq does. The driver alone returns once
/// the request is written, so that it could meet the session's next statement.
pub async fn request_cancel(token: &CancelToken, server: SocketAddr) {
    let mut stream = tokio::net::TcpStream::connect(server)
        .await
        .expect("the server listens");
    token
        .cancel_query_raw(&mut stream, NoTls)
        .await
        .expect("a cancel request");
    let closed = tokio::time::timeout(DEADLINE, stream.read_u8()).await;
    closed
        .expect("the server hangs up")
        .expect_err("it has no answer");
}

/// Asks until the statement ends. A request that comes before the statement has begun is for nothing.
pub async fn cancel<T>(
    token: &CancelToken,
    server: SocketAddr,
    statement: &tokio::task::JoinHandle<T>,
) {
    let began = Instant::now();
    while !statement.is_finished() {
        assert!(began.elapsed() < DEADLINE, "it is not cancelled");
        request_cancel(token, server).await;
        tokio::time::sleep(POLL).await;
    }
}

/// SQLSTATE of what the server ended a connection with.
pub async fn last_words(connection: Connection) -> String {
    let ended = tokio::time::timeout(DEADLINE, connection).await;
    let ended = ended.expect("the connection ends").expect("no panic");
    ended.map_or_else(|error| state(&error).to_string(), |()| "none".to_string())
}

/// SQLSTATE of the server's error.
pub fn state(error: &tokio_postgres::Error) -> &str {
    error.code().map_or("none", |code| code.code())
}
