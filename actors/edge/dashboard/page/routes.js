// The routes of the ingress, and their certificates.

/** @import { CertificateView, OverviewView, RouteRow } from "jaco-api" */
/** @import { Resource } from "./live.js" */
import { matches, to } from "./address.js";
import { shell } from "./format.js";
import { read } from "./live.js";
import {
  ago,
  badge,
  commands,
  empty,
  heading,
  link,
  loaded,
  note,
  prose,
  section,
} from "./parts.js";
import { problems } from "./problems.js";
import { search, table } from "./table.js";

/** The owner of the dashboard's own route, which is no deployment. */
const BUILT_IN = "jaco";

/** @param {OverviewView} overview */
export function routesView(overview) {
  const routes = /** @type {Resource<RouteRow[]>} */ (read("/v1/routes", { version: overview }));
  const certificates = /** @type {Resource<CertificateView[]>} */ (
    read("/v1/certificates", { version: overview })
  );
  const [routed, certified] = [routes, certificates].map(
    ({ data }) => data?.find((it) => matches(it.domain))?.domain ?? "DOMAIN",
  );
  return [
    heading("Routes and certificates", { actions: search("Filter") }),
    problems(overview.problems.filter((it) => it.kind === "certificate_expiring")),
    section("Routes", loaded(routes, routeTable)),
    section("Certificates", loaded(certificates, certificateTable)),
    commands({
      "Trace a request": shell`jaco why route ${routed}`,
      "Explain a certificate": shell`jaco why cert ${certified}`,
    }),
  ];
}

/** @param {RouteRow[]} all */
function routeTable(all) {
  if (all.length === 0) return empty("No routes", "Add `routes` to a deployment's `jaco.yaml`.");
  const rows = all.filter((it) => matches(it.domain + (it.path ?? ""), it.deployment, it.service));
  if (rows.length === 0) return empty("No route matches");
  return table(rows, (it) => `${it.domain}${it.path ?? ""} ${it.deployment}/${it.service}`, {
    Address: (it) => it.domain + (it.path ?? ""),
    Target: ({ deployment, service, port }) =>
      deployment === BUILT_IN
        ? "this dashboard"
        : [
            link(
              to.deployment(deployment, service),
              service ? `${deployment}/${service}` : deployment,
            ),
            port ? ` port ${port}` : null,
          ],
    Serving: ({ service, ready_replicas: ready, total_replicas: total }) => {
      if (!service) return "by the ingress itself";
      return badge(`${ready} of ${total}`, ready === 0 ? "bad" : ready < total ? "warn" : "ok");
    },
    TLS: (it) => it.tls,
  });
}

/** @param {CertificateView[]} all */
function certificateTable(all) {
  if (all.length === 0) return empty("No certificates", "A route with TLS gets one by itself.");
  const rows = all.filter((it) => matches(it.domain, ...(it.deployments ?? [])));
  if (rows.length === 0) return empty("No certificate matches");
  return table(rows, (it) => it.domain, {
    Domain: (it) => [it.domain, it.served_by && note(`served by ${it.served_by}`)],
    State: (it) => [
      badge(it.state),
      [it.alarm, it.message].map((text) => text && note(prose(text))),
      it.next_attempt_at && note("next attempt ", ago(it.next_attempt_at)),
    ],
    Expires: (it) => ago(it.not_after),
    Issuer: (it) => it.issuer,
    Source: (it) => (it.source === "auto" ? `ACME (${it.environment})` : `secret ${it.source}`),
  });
}
