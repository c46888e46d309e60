"""An OTLP receiver on the official definitions. It prints each span and metric as a line of JSON.

Arguments: the address to listen on, the required API key, and a file whose existence makes it hang.
"""

import json
import sys
import threading
import time
from collections.abc import Iterable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.common.v1.common_pb2 import KeyValue

ADDRESS, KEY, HANG = sys.argv[1:]
OUTPUT = threading.Lock()


def plain(attributes: Iterable[KeyValue]) -> dict[str, object]:
    """Returns attributes as a dictionary."""
    return {it.key: getattr(it.value, str(it.value.WhichOneof("value"))) for it in attributes}


def spans(body: bytes) -> Iterator[dict[str, object]]:
    """Decodes an export of traces."""
    for resource in ExportTraceServiceRequest.FromString(body).resource_spans:
        for span in (span for scope in resource.scope_spans for span in scope.spans):
            yield plain(span.attributes) | {
                "span": span.name,
                "trace": span.trace_id.hex(),
                "id": span.span_id.hex(),
                "parent": span.parent_span_id.hex(),
                "nanos": span.end_time_unix_nano - span.start_time_unix_nano,
                "resource": plain(resource.resource.attributes),
            }


def metrics(body: bytes) -> Iterator[dict[str, object]]:
    """Decodes an export of metrics."""
    for resource in ExportMetricsServiceRequest.FromString(body).resource_metrics:
        for metric in (metric for scope in resource.scope_metrics for metric in scope.metrics):
            numbers = [*metric.gauge.data_points, *metric.sum.data_points]
            histograms = metric.histogram.data_points
            yield {
                "metric": metric.name,
                "type": metric.WhichOneof("data"),
                "total": sum(it.as_double for it in numbers) + sum(it.count for it in histograms),
                "is_consistent": all(
                    sum(it.bucket_counts) == it.count
                    and len(it.bucket_counts) == len(it.explicit_bounds) + 1
                    for it in histograms
                ),
                "resource": plain(resource.resource.attributes),
            }


class Handler(BaseHTTPRequestHandler):
    """Serves both signals."""

    def do_POST(self) -> None:
        """Accepts an export, unless it must hang."""
        if Path(HANG).exists():
            while Path(HANG).exists():
                time.sleep(0.1)
            return
        body = self.rfile.read(int(self.headers["Content-Length"]))
        decode = {"/v1/traces": spans, "/v1/metrics": metrics}[self.path]
        is_protobuf = self.headers["Content-Type"] == "application/x-protobuf"
        is_accepted = is_protobuf and self.headers["X-Api-Key"] == KEY
        if is_accepted:
            with OUTPUT:
                sys.stdout.write("".join(json.dumps(line) + "\n" for line in decode(body)))
        self.send_response_only(200 if is_accepted else 401)
        self.send_header("Content-Length", "0")
        self.end_headers()


with ThreadingHTTPServer((ADDRESS, 4318), Handler) as server:
    sys.stdout.write(json.dumps({"listening": True}) + "\n")
    server.serve_forever()
