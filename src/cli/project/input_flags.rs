//! The flags that select a deployment's files, shared by the verbs that read them.

use crate::project::age_keys::AgeKeys;
use crate::project::commit::Commit;

/// The values of the input flags. Fields are named after their flags.
#[derive(Clone, Debug, Default)]
pub struct InputFlags {
    pub path: Option<String>,
    pub compose: Vec<String>,
    pub jaco: Option<String>,
    pub name: Option<String>,
    pub profile: Vec<String>,
    pub env_file: Vec<String>,
    pub env: Vec<String>,
    pub age_keys: AgeKeys,
    pub strict: bool,
    pub routes_from_labels: bool,
    /// Set by a follow, whose paths start at the root of this commit and stay inside it.
    pub commit: Option<Commit>,
}

/// Declares a verb with the input flags before its own, because argh cannot nest a struct of flags.
macro_rules! with_input_flags {
    ($(#[$($attribute:tt)*])* pub(crate) struct $verb:ident { $($own:tt)* }) => {
        $(#[$($attribute)*])*
        pub(crate) struct $verb {
            /// use this compose file; repeat it to merge several
            #[argh(option, short = 'f', arg_name = "FILE")]
            compose: Vec<String>,
            /// read JACO's own settings from this file instead of jaco.yaml
            #[argh(option, arg_name = "FILE")]
            jaco: Option<String>,
            /// use this name for the deployment
            #[argh(option, arg_name = "NAME")]
            name: Option<String>,
            /// enable this compose profile; may be repeated
            #[argh(option, arg_name = "NAME")]
            profile: Vec<String>,
            /// read the variables of the compose file from this file; may be repeated
            #[argh(option, arg_name = "FILE")]
            env_file: Vec<String>,
            /// set a variable of the compose file; KEY alone takes its value from your shell; may
            /// be repeated
            #[argh(option, arg_name = "KEY=VALUE")]
            env: Vec<String>,
            /// decrypt the project's files only with the keys in this file (default: the keys that
            /// SOPS uses, or for a follow none)
            #[argh(option, arg_name = "FILE")]
            age_key_file: Option<String>,
            /// treat warnings as errors
            #[argh(switch)]
            strict: bool,
            /// create routes from the labels that you wrote for Traefik, Caddy or nginx-proxy
            #[argh(switch)]
            routes_from_labels: bool,
            $($own)*
        }

        impl $verb {
            fn input_flags(
                &self,
                globals: &$crate::Globals,
                path: Option<&String>,
            ) -> $crate::project::input_flags::InputFlags {
                let before = globals.project.clone();
                $crate::project::input_flags::InputFlags {
                    path: path.cloned().or(before.path),
                    compose: [before.compose, self.compose.clone()].concat(),
                    jaco: self.jaco.clone(),
                    name: self.name.clone().or(before.name),
                    profile: [before.profile, self.profile.clone()].concat(),
                    env_file: [before.env_file, self.env_file.clone()].concat(),
                    env: self.env.clone(),
                    age_keys: $crate::project::age_keys::AgeKeys::of_flag(self.age_key_file.as_ref()),
                    strict: self.strict,
                    routes_from_labels: self.routes_from_labels,
                    commit: None,
                }
            }
        }
    };
}

pub(crate) use with_input_flags;
