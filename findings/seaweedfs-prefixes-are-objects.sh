#!/usr/bin/env bash
# SeaweedFS 4.18: behind its S3 interface a prefix is a directory, and that shows.
#
# A GET of the prefix, under which no object was ever stored, gives an empty object where S3 says 404. A PUT there is answered with
# 500, which clients take for a passing fault and retry. And just after its last object is deleted, the prefix is still listed: a
# program that finds its backups by their prefixes has to look inside of each.
#
# Seen with seaweedfs 4.18 from conda-forge: get 200 with 0 bytes, put 500, listed after the deletion: yes.
set -euo pipefail

folder=$(mktemp -d)
trap 'kill -9 "${server:-}" 2>/dev/null || true; rm -rf "$folder"' EXIT
micromamba create -q -y -p "$folder/env" -c conda-forge seaweedfs=4.18 >/dev/null
cd "$folder"
mkdir data
echo '{"identities": [{"name": "anonymous", "actions": ["Admin", "Read", "Write", "List"]}]}' >identities.json
env/bin/weed server -ip 127.0.0.1 -ip.bind 127.0.0.1 -dir data -master.volumeSizeLimitMB 16 -volume.max 30 \
    -master.port 7431 -volume.port 7432 -filer.port 7433 -s3 -s3.port 7434 -s3.config identities.json >log 2>&1 &
server=$!
disown

bucket=http://127.0.0.1:7434/bucket
echo contents >file
curl -sf --retry 90 --retry-delay 1 --retry-all-errors -X PUT "$bucket"
curl -sf -T file "$bucket/backup/manifest"
got=$(curl -s -o /dev/null -w '%{http_code} with %{size_download} bytes' "$bucket/backup")
put=$(curl -s -o /dev/null -w '%{http_code}' -T file "$bucket/backup")
curl -sf -X DELETE "$bucket/backup/manifest"
listed=no
if [[ $(curl -sf "$bucket?list-type=2&delimiter=/") == *"<Prefix>backup/</Prefix>"* ]]; then listed=yes; fi

seen="get $got, put $put, listed after the deletion: $listed"
echo "$seen"
[ "$seen" = "get 200 with 0 bytes, put 500, listed after the deletion: yes" ] || { echo "SeaweedFS behaves in another way now"; exit 1; }
echo "as described"
