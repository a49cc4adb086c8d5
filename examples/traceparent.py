# Records a web request, its SQL statement and the resulting fsyncs as one trace (docs/operate/tracing.md).
#   pip install opentelemetry-sdk opentelemetry-exporter-otlp-proto-http
#   python3 examples/traceparent.py .remora-dev/pods/db-0/data/visits.db & curl -X POST localhost:8000
import contextlib, http.server, os, sqlite3, sys
from opentelemetry import propagate
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider, export

provider = TracerProvider()
provider.add_span_processor(export.BatchSpanProcessor(OTLPSpanExporter()))  # exports to localhost:4318
tracer = provider.get_tracer("visits")
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS visits (path)")

def execute(statement, *values):
    with tracer.start_as_current_span(statement):
        propagate.inject(headers := {})
        with contextlib.suppress(OSError):  # other file systems reject this attribute
            os.setxattr(sys.argv[1], "remora.traceparent", headers["traceparent"].encode())
        db.execute(statement, values)

class Visits(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        with tracer.start_as_current_span("POST"):
            execute("INSERT INTO visits VALUES (?)", self.path)
            self.send_response(204)
            self.end_headers()

http.server.HTTPServer(("localhost", 8000), Visits).serve_forever()
