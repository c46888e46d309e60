//! Schedules: their selection, and their times and problems in `status` and `plan`.

use super::runs::{decide, finish, place, report, shop};
use jaco_endpoints::view::{DocumentsRequest, PlanRequest, ScheduleRequest, SwitchRequest};
use jaco_endpoints::*;
use jaco_model::command::RunStep;
use jaco_model::entity::InstanceState;
use jaco_model::{ErrorCode, Fault, Millis};

pub(crate) const SHOP: &str = "
services:
  backup:
    image: backup
    x-jaco: {schedule: '0 3 * * *', schedule_timezone: Asia/Tokyo}
  web:
    image: web
    x-jaco:
      cron:
        - {name: digest, schedule: '@daily', command: [digest]}
        - {name: sweep, schedule: '@hourly', command: [sweep], in: replica, active_deadline: 1m}
";

fn select(service: Option<&str>, name: Option<&str>) -> ScheduleRequest {
    ScheduleRequest { service: service.map(Into::into), name: name.map(Into::into) }
}

pub(crate) fn run(service: &str, name: Option<&str>) -> RunSchedule {
    RunSchedule { name: "shop".into(), body: select(Some(service), name) }
}

#[actix_web::test]
async fn a_run_needs_exactly_one_schedule() {
    let server = shop(SHOP).await;
    let fault = server.call(run("web", None)).await.unwrap_err();
    assert_eq!(fault.message, "name one schedule: shop/web/digest, shop/web/sweep");
    let fault = server.call(run("web", Some("swep"))).await.unwrap_err();
    assert_eq!((fault.code, fault.detail("suggestion")), (ErrorCode::NotFound, Some("sweep")));
    assert_eq!(server.refusal(run("wbe", None)).await, ErrorCode::UnknownService);

    let started = server.call(run("backup", None)).await.unwrap();
    assert_eq!((started.schedule.as_deref(), started.scheduled_at), (Some("shop/backup"), None));
    assert!(started.next_at.unwrap().ends_with("T18:00:00Z"));
    assert_eq!(server.refusal(run("backup", None)).await, ErrorCode::RunSkipped);
}

#[actix_web::test]
async fn a_paused_or_stopped_schedule_has_no_times_but_a_plan_starts_the_stopped_one() {
    let server = shop(SHOP).await;
    let body = select(Some("web"), Some("digest"));
    let paused = server.call(PauseSchedules { name: "shop".into(), body }).await.unwrap();
    assert_eq!(Vec::from_iter(paused.iter().map(|schedule| schedule.paused)), [true]);
    let body = SwitchRequest { services: vec!["backup".into()] };
    server.call(StopServices { name: "shop".into(), body }).await.unwrap();
    let listed = server.call(ListSchedules { query: Default::default() }).await.unwrap();
    assert_eq!(Vec::from_iter(listed.iter().map(|schedule| schedule.next.len())), [0, 0, 3]);

    let (name, compose) = ("shop".to_owned(), SHOP.to_owned());
    let documents = DocumentsRequest { name, compose, ..Default::default() };
    let plan = server.call(Plan { body: PlanRequest { documents, ..Default::default() } }).await;
    assert_eq!(
        Vec::from_iter(plan.unwrap().plan.schedules.iter().map(|schedule| schedule.next.len())),
        [3, 0, 3]
    );

    let (name, compose) = ("shop".to_owned(), "{services: {web: {image: web}}}".to_owned());
    let documents = DocumentsRequest { name, compose, ..Default::default() };
    let plan = server.call(Plan { body: PlanRequest { documents, ..Default::default() } }).await;
    let warnings = plan.unwrap().plan.warnings;
    assert_eq!(
        warnings.iter().filter(|warning| warning.message.starts_with("the schedule ")).count(),
        3
    );

    let resume = ResumeSchedules { name: "shop".into(), body: select(None, None) };
    let resumed = server.call(resume).await.unwrap();
    assert_eq!(Vec::from_iter(resumed.iter().map(|schedule| schedule.paused)), [false; 3]);
}

#[actix_web::test]
async fn the_status_warns_of_a_failed_run_until_one_succeeds() {
    let server = shop(SHOP).await;
    let status = async |target: &str| {
        let query = StatusQuery { target: Some(target.into()), ..Default::default() };
        server.call(GetStatus { query }).await.unwrap()
    };
    finish(&server, &server.call(run("backup", None)).await.unwrap().run, 2);
    let view = status("shop").await;
    assert_eq!(view.schedules[0].last.as_ref().unwrap().exit_code, Some(2));
    assert_eq!(view.warnings, [view.schedules[0].problem.clone().unwrap()]);
    let view = status("shop/web").await;
    assert_eq!((view.schedules.len(), view.warnings.len()), (2, 0));

    finish(&server, &server.call(run("backup", None)).await.unwrap().run, 0);
    assert_eq!(status("shop").await.warnings, []);
}

#[actix_web::test]
async fn a_schedule_of_a_privileged_service_needs_the_right_to_run_it_but_not_to_pause_it() {
    let compose = "services: {job: {image: job, privileged: true, x-jaco: {schedule: '@daily'}}}";
    let token = shop(compose).await.with_token("deploy:shop");
    assert_eq!(token.refusal(run("job", None)).await, ErrorCode::PrivilegedRequired);
    token.call(PauseSchedules { name: "shop".into(), body: select(None, None) }).await.unwrap();
}

#[actix_web::test]
async fn a_run_has_the_deadline_of_its_cron_entry() {
    let server = shop(SHOP).await;
    for (name, deadline) in [("digest", None), ("sweep", Some(Millis::secs(60)))] {
        let id = server.call(run("web", Some(name))).await.unwrap().run;
        assert_eq!(server.daemon.state().runs[id.as_str()].active_deadline, deadline);
    }
}

#[actix_web::test]
async fn the_problem_of_a_schedule_leads_with_the_run_that_waits() {
    let server = shop(SHOP).await;
    let failed = server.call(run("backup", None)).await.unwrap().run;
    finish(&server, &failed, 1);
    let next = server.call(run("backup", None)).await.unwrap().run;
    let waiting = Fault::new(ErrorCode::VolumeWaiting, "its data is on b");
    decide(&server, RunStep::Explain { run: next.as_str().into(), waiting });

    let mut listed = server.call(ListSchedules { query: Default::default() }).await.unwrap();
    let problem = listed.remove(0).problem.unwrap();
    assert_eq!(problem.code, ErrorCode::VolumeWaiting);
    let lead = format!("run {next} of shop/backup waits: its data is on b; also, run {failed}");
    assert!(problem.message.starts_with(&lead), "{problem}");
}

#[actix_web::test]
async fn a_run_that_a_stop_has_canceled_is_no_problem() {
    let server = shop(SHOP).await;
    let started = server.call(run("backup", None)).await.unwrap().run;
    let instance = format!("{started}.g1");
    place(&server, &started);
    report(&server, &instance, InstanceState::Running, None);
    let body = SwitchRequest { services: vec!["backup".into()] };
    server.call(StopServices { name: "shop".into(), body }).await.unwrap();
    report(&server, &instance, InstanceState::Stopped, Some(143));

    let mut listed = server.call(ListSchedules { query: Default::default() }).await.unwrap();
    let backup = listed.remove(0);
    assert_eq!(backup.last.unwrap().state.as_str(), "failed");
    assert_eq!(backup.problem, None);
}
