//! New code gets no container until the backups before it have ended.

use crate::fixture;
use crate::script::{Script, instance};
use jaco_model::command::{Command, DataStep, Step};
use jaco_model::new_code::NewCode;

#[test]
fn new_code_waits_beyond_its_start_limit_and_then_starts() {
    let mut script = Script::new();
    let text = "service db volume=data\napply\nengine up\nplace shop-db-0.g1\nrun 9";
    text.lines().for_each(|line| script.run_command(line));
    let services = ["db volume=data", "web limit=5"].map(fixture::service);
    let Command::Apply(mut request) = fixture::apply(&services) else { panic!("no apply") };
    request.no_backup = false;
    script.world.write(Command::Apply(request));
    script.run_command("place shop-web-0.g1");
    script.run_command("run 20");
    let web = instance("shop-web-0.g1");
    let status = &script.world.state.instances[&web].status;
    assert_eq!((&status.container_id, &status.fault), (&None, &Some(NewCode::waiting_reason())));

    let deployment = fixture::DEPLOYMENT.into();
    let request = script.world.state.pending_code(&deployment).unwrap().request;
    let change = DataStep::EndBackupWait { deployment, request };
    script.world.write(fixture::schedule(vec![Step::Data { change }]));
    script.run_command("run 3");
    let status = &script.world.state.instances[&web].status;
    assert!(status.state.has_process() && status.fault.is_none(), "{:#?}", script.world.lines);
}
