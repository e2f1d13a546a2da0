#!/usr/bin/env bash
# pgdumplib 4.0.0: reading a dump, it ends a table at the first row whose values are all empty strings, and moves the values of a row
# to the left if its first column is empty.
#
# `table_data` strips white space from both ends of each line of COPY, and with it the tabs that part the columns. A line of which
# nothing is left is taken for the end of the data. Blanks at the outer ends of a row are lost too. There is no error, no converter is
# shown the whole line, and `pg_restore` brings back every row from the same file.
#
# Seen with pg_dump of postgresql 15.8 from conda-forge. Five rows: ('a', 'b'), ('', 'c'), ('d', 'e '), ('', ''), ('f', 'g'):
#   pg_restore: a|b, |c, d|e , |, f|g
#   pgdumplib: [('a', 'b'), ('c',), ('d', 'e')]
set -euo pipefail

folder=$(mktemp -d)
bin=$folder/env/bin
# PostgreSQL does not run as root.
as_user=()
if [ "$(id -u)" = 0 ]; then as_user=(setpriv --reuid=65534 --regid=65534 --clear-groups); fi
clean() {
    "${as_user[@]}" "$bin/pg_ctl" -s -D "$folder/run/data" -m immediate stop || true
    rm -rf "$folder"
}
trap clean EXIT

micromamba create -q -y --always-copy -p "$folder/env" -c conda-forge postgresql=15.8 >/dev/null
python3 -m venv "$folder/python"
"$folder/python/bin/pip" install -q --disable-pip-version-check --no-compile pgdumplib==4.0.0
chmod 755 "$folder"
mkdir -m 777 "$folder/run"
cd "$folder/run"
"${as_user[@]}" "$bin/initdb" -A trust -U postgres -E UTF8 -D data >/dev/null
"${as_user[@]}" "$bin/pg_ctl" -s -D data -l log -o "-c listen_addresses= -k $PWD" start

export PGHOST=$PWD PGUSER=postgres
"$bin/psql" -Xq -c "CREATE TABLE names (title text, name text)" \
    -c "INSERT INTO names VALUES ('a', 'b'), ('', 'c'), ('d', 'e '), ('', ''), ('f', 'g')"
"$bin/pg_dump" -Fc -f dump
"$bin/createdb" restored
"$bin/pg_restore" -d restored dump
{
    "$bin/psql" -XAt -R ', ' -c "TABLE names" restored | sed 's/^/pg_restore: /'
    "$folder/python/bin/python" -c 'import pgdumplib; print("pgdumplib:", list(pgdumplib.load("dump").table_data("public", "names")))'
} | tee seen

diff seen - <<'SEEN' || { echo "pgdumplib behaves in another way now"; exit 1; }
pg_restore: a|b, |c, d|e , |, f|g
pgdumplib: [('a', 'b'), ('c',), ('d', 'e')]
SEEN
echo "as described"
