#!/usr/bin/env bash
# object_store 0.14.2: for Google Cloud Storage, `skip_signature` holds for reads but not for writes and deletions.
#
# Those still ask the machine's metadata service for a token, and fail where there is none. So an emulator that needs no
# credentials can be read and not written. For S3 the same setting holds for all three requests.
#
# Seen through obstore 0.12.1, which wraps that version, with a stand-in on loopback for the bucket and for the metadata service:
#   s3 get ok, s3 put ok, s3 delete ok, gs get ok, gs put asks for a token, gs delete asks for a token
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m pip install --quiet --disable-pip-version-check --target "$folder" obstore==0.12.1

# Without the user's own credentials.
env -i PATH="$PATH" HOME="$folder" PYTHONPATH="$folder" "$(python3 -c 'import sys; print(sys.executable)')" - <<'PYTHON'
import os, sys, threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from obstore.store import GCSStore, S3Store

class StandIn(BaseHTTPRequestHandler):
    def answer(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        body = b"<DeleteResult><Deleted><Key>file</Key></Deleted></DeleteResult>"
        self.send_response(400 if self.path.startswith("/computeMetadata") else 200)
        self.send_header("ETag", '"1"')
        self.send_header("Last-Modified", self.date_time_string())
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_POST = do_DELETE = answer

    def log_message(self, *_):
        pass

server = HTTPServer(("127.0.0.1", 0), StandIn)
threading.Thread(target=server.serve_forever, daemon=True).start()
address = f"127.0.0.1:{server.server_port}"
os.environ.update(GCE_METADATA_HOST=address, GCE_METADATA_IP=address)
unsigned = dict(skip_signature=True, client_options={"allow_http": True})
stores = {
    "s3": S3Store("bucket", endpoint=f"http://{address}", **unsigned),
    "gs": GCSStore("bucket", base_url=f"http://{address}", **unsigned),
}
seen = []
for scheme, store in stores.items():
    for request, *contents in [("get",), ("put", b"x"), ("delete",)]:
        try:
            getattr(store, request)("file", *contents)
            outcome = "ok"
        except Exception as error:
            outcome = "asks for a token" if "token request" in str(error) else str(error)
        seen.append(f"{scheme} {request} {outcome}")
print(", ".join(seen))
if [it for it in seen if not it.endswith(" ok")] != ["gs put asks for a token", "gs delete asks for a token"]:
    sys.exit("object_store behaves in another way now")
print("as described")
PYTHON
