//! The start limit spares an instance that may be migrating its data.

use crate::fixture;
use crate::script::{Script, instance};
use jaco_model::ErrorCode;
use jaco_model::command::Command;
use jaco_model::spec::UpdateOrder;

#[test]
fn only_start_first_on_shared_volumes_is_stopped_at_the_limit() {
    for (order, is_stopped) in [(UpdateOrder::StartFirst, true), (UpdateOrder::StopFirst, false)] {
        let mut web = fixture::service("web health limit=20 restart=no volume=uploads");
        web.update.order = order;
        web.update.order_explicit = true;
        let Command::Apply(mut request) = fixture::apply(&[web]) else { panic!("no apply") };
        request.spec.project_data = Some(Box::default());
        request.spec.volumes.get_mut("uploads").unwrap().shared = true;
        let mut script = Script::new();
        script.run_command("engine up");
        script.world.write(Command::Apply(request));
        script.run_command("place shop-web-0.g1");
        script.world.may_stop = true;
        script.run_command("run 90");

        let status = &script.world.state.instances[&instance("shop-web-0.g1")].status;
        assert_eq!(status.fault.as_ref().map(|fault| fault.code), Some(ErrorCode::StartTimeout));
        assert_eq!(status.state.has_process(), !is_stopped, "{:#?}", script.world.lines);
    }
}
