//! A project with files from SOPS and age: its container gets the originals, and no verb prints
//! them unasked. Each secret has the word `marker`.

use anyhow::{Result, ensure};
use jaco_it::{Node, Run, Stack, import_stock_images, jaco_binary, with_cluster};
use serde_json::json;
use std::fs;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../actors/lib/decrypt/testdata");

#[test]
fn only_the_container_gets_the_decrypted_files() -> Result<()> {
    with_cluster("encrypted", 1, 1, |cluster| {
        import_stock_images(cluster)?;
        let project = Project::new(cluster.node(0))?;
        nothing_is_applied_without_the_key(&project)?;
        the_container_gets_the_originals(&project)?;
        a_new_encryption_changes_nothing(&project)?;
        an_edit_is_shown_without_its_values(&project)
    })
}

struct Project<'a> {
    node: &'a Node,
    stack: Stack,
}

impl<'a> Project<'a> {
    fn new(node: &'a Node) -> Result<Project<'a>> {
        let compose = json!({
            "x-jaco": { "decrypt": true },
            "services": { "app": {
                "image": "postgres:15",
                "entrypoint": ["sh", "-c", "trap 'exit 0' INT; sleep 999 & wait", "${PLAIN}"],
                "env_file": ".env",
                "secrets": ["token"],
                "configs": ["settings"],
                "volumes": ["./settings:/mounted:ro"],
                "deploy": { "update_config": { "monitor": "0s" } },
            } },
            "secrets": { "token": { "file": "token" } },
            "configs": { "settings": { "file": "settings" } },
        });
        let project = Project { node, stack: Stack::new("vault", compose)? };
        project.copy("key.txt", "key.txt")?;
        project.copy("app.sops.env", ".env")?;
        project.copy("token.age", "token")?;
        project.copy("yaml.sops", "settings")?;
        Ok(project)
    }

    fn copy(&self, fixture: &str, name: &str) -> Result<()> {
        fs::copy(format!("{FIXTURES}/{fixture}"), self.stack.dir().join(name))?;
        Ok(())
    }

    /// Runs a verb on the project, and returns all its output.
    fn jaco(&self, line: &str, code: i32) -> Result<String> {
        let mut command = self.node.host().command(jaco_binary()?);
        command.env("JACO_SOCKET", self.node.socket()).env_remove("JACO_OUTPUT");
        command.args(["--project-directory", &self.stack.path()]);
        let key = self.stack.dir().join("key.txt");
        command.args(line.split(' ')).env("SOPS_AGE_KEY_FILE", key);
        let run = Run::of(&mut command)?.exits(code)?;
        let output = run.stdout + &run.stderr;
        ensure!(output.contains("marker") == line.contains("--reveal"), "{line}: {output}");
        Ok(output)
    }

    fn in_container(&self, script: &str) -> Result<String> {
        Ok(self.node.jaco(&["exec", "vault/app", "sh", "-c", script])?.exits(0)?.stdout)
    }
}

fn nothing_is_applied_without_the_key(project: &Project<'_>) -> Result<()> {
    for verb in ["validate", "config", "plan", "diff", "apply", "up"] {
        let output = project.jaco(&format!("{verb} --age-key-file /dev/null"), 1)?;
        ensure!(output.contains(".env: it is encrypted to age1"), "{verb}: {output}");
    }
    project.node.fails(1, &["get", "deployment", "vault"]).map(drop)
}

fn the_container_gets_the_originals(project: &Project<'_>) -> Result<()> {
    for line in ["validate -v", "config", "config -o json", "plan -o json", "diff", "apply -v"] {
        project.jaco(line, 0)?;
    }
    ensure!(project.jaco("config --reveal", 0)?.contains("decrypt: true"));
    let seen = project.in_container("echo $PLAIN $sops_mac; cat /run/secrets/token /settings")?;
    ensure!(seen == "hunter2-marker\ntoken-marker\na: 1 # b\n", "{seen}");
    ensure!(project.in_container("cat /mounted")?.contains("ENC["));
    Ok(())
}

fn a_new_encryption_changes_nothing(project: &Project<'_>) -> Result<()> {
    project.copy("app.env.age", ".env")?;
    project.copy("token.sops", "token")?;
    project.jaco("diff --exit-code", 0)?;
    project.jaco("plan --exit-code", 0).map(drop)
}

fn an_edit_is_shown_without_its_values(project: &Project<'_>) -> Result<()> {
    project.copy("edited.sops.env", ".env")?;
    let diff = project.jaco("diff --exit-code", 5)?;
    ensure!(diff.matches("*** (old)").count() == 3, "{diff}");
    for line in ["diff --reveal", "plan", "apply -o json", "history", "status"] {
        project.jaco(line, 0)?;
    }
    ensure!(project.in_container("echo $PLAIN")? == "changed-marker\n");
    Ok(())
}
