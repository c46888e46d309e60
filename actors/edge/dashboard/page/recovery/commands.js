// The commands that read or restore the data of a time.

/** @import { RecoveryPointView } from "jaco-api" */
/** @import { Subject } from "./view.js" */
import { localSecond, shell, withOffset } from "../format.js";

/** The page cannot read the service's variables, so a shell in its container does. */
// biome-ignore lint/suspicious/noTemplateCurlyInString: that shell expands it
const PSQL = 'psql -U "${POSTGRES_USER:-postgres}" "$POSTGRES_DB"';

/**
 * Returns the commands by their purposes. Those that leave the service alone come first.
 * @param {Subject} subject
 * @param {number} at
 * @param {RecoveryPointView} [point] Without it, the paths of the data are unknown.
 */
export function commandsFor(subject, at, point) {
  const { argument, label, group } = subject;
  const restore = [shell`jaco volume restore ${argument} --at ${withOffset(at)}`];
  if (group.replica) restore.push(shell`--replica ${group.replica}`);
  const purpose = `Replace all data of ${label}; this asks first, and keeps a copy`;
  return { ...(point && readingCommands(subject, point)), [purpose]: restore.join(" ") };
}

/**
 * @param {Subject} subject
 * @param {RecoveryPointView} point
 */
function readingCommands({ argument, group: { replica } }, { at, paths = [], is_postgres }) {
  /** @type {Record<string, string>} */
  const commands = {};
  // `cp` and `run` name a replica by its number, which one of a global service lacks.
  if (paths.length === 0 || (replica && !/^\d+$/.test(replica))) return commands;
  const time = withOffset(at);
  const flags = replica ? shell`--at ${time} --index ${replica}` : shell`--at ${time}`;
  if (is_postgres) {
    const query = shell`${argument} sh -c ${PSQL}`;
    commands["Query that data in a private PostgreSQL"] = `jaco run ${flags} ${query}`;
  } else {
    const look = shell`--entrypoint sh ${argument}`;
    commands["Look at that data in a private container"] = `jaco run ${flags} ${look}`;
  }
  for (const path of paths) {
    const source = `${argument}:${path}`;
    // Under its own name, the download could overwrite a directory of the project.
    const local = `./${path.split("/").at(-1)}-${localSecond(at).replaceAll(":", "")}`;
    commands[`Download ${path}`] = `jaco cp ${flags} ${shell`${source} ${local}`}`;
  }
  return commands;
}
