//! The end of an agent, and the serving of a directory.

use crate::daemon::{TestDaemon, receive, repository, send};
use jaco_model::Fault;
use jaco_wire::agent::{Answer, Reply, Request, StoreRequest, Task};
use std::assert_matches;
use std::os::unix::net::{UnixListener, UnixStream};
use std::thread::{self, JoinHandle};

/// Starts an agent, and returns its first connection once it has the task.
fn start(
    daemon: &TestDaemon,
    task: Task,
) -> (JoinHandle<Result<(), Fault>>, UnixListener, UnixStream) {
    let (socket, listener) = daemon.listen();
    let agent = thread::spawn(move || jaco_agent::perform(&socket));
    let (first, _) = listener.accept().expect("the agent connects");
    assert_matches!(receive(&first), Some((Request::Task, _)));
    send(&first, &Reply::Ok(Answer::Task(Box::new(task))), &[]);
    (agent, listener, first)
}

#[test]
fn an_agent_ends_with_its_first_connection_even_while_it_waits_on_another() {
    let daemon = TestDaemon::new();
    let (agent, listener, first) = start(&daemon, Task::List(repository(false)));
    let (second, _) = listener.accept().unwrap();
    assert_matches!(receive(&second), Some((Request::Store(_), _)));
    drop(first);
    agent.join().unwrap().unwrap_err();
}

#[test]
fn a_result_may_be_answered_with_a_further_task() {
    let daemon = TestDaemon::new();
    let measure = || Task::Measure(Vec::new());
    let (agent, _listener, first) = start(&daemon, measure());
    for answer in [Answer::Task(Box::new(measure())), Answer::Done] {
        assert_matches!(receive(&first), Some((Request::Finish(result), _)) if result.is_ok());
        send(&first, &Reply::Ok(answer), &[]);
    }
    agent.join().unwrap().unwrap();
}

#[test]
fn a_directory_is_served_on_each_connection_also_after_a_fault() {
    let daemon = TestDaemon::new();
    let task = Task::Serve { directory: daemon.repository(), connections: 2 };
    let (agent, listener, first) = start(&daemon, task);
    let [reader, writer] = [(); 2].map(|()| listener.accept().unwrap().0);
    for connection in [&reader, &writer] {
        assert_matches!(receive(connection), Some((Request::Serve, _)));
    }
    let call = |stream, request: StoreRequest, payload: &[u8]| {
        send(stream, &request, payload);
        let (reply, payload) = receive::<Reply>(stream).unwrap();
        reply.map(|_| payload)
    };
    call(&writer, StoreRequest::Write { path: "../beside".into() }, b"text").unwrap_err();
    call(&writer, StoreRequest::Write { path: "a/b".into() }, b"text").unwrap();
    let read = StoreRequest::Read { path: "a/b".into(), range: Some((1, 2)) };
    assert_eq!(call(&reader, read, &[]).unwrap(), b"ex");
    drop(first);
    agent.join().unwrap().unwrap();

    let absent = Task::Serve { directory: daemon.path("absent"), connections: 1 };
    daemon.run(absent).unwrap_err();
}
