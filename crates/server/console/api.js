// The node's addresses. The token is kept by this tab alone, and sent by this code alone.

/** A page's query that takes longer is given up. */
const PAGE_TIMEOUT_MILLIS = 20_000;
/** A node that is silent this much longer is taken to be gone: a page must not go on saying that all is well. */
const SILENCE_MILLIS = 5000;

/** `{ token, user, database }`, or null. */
export const login = () => JSON.parse(sessionStorage.getItem("login"));

function setLogin(value) {
  if (value) sessionStorage.setItem("login", JSON.stringify(value));
  else sessionStorage.removeItem("login");
  dispatchEvent(new Event("login"));
}

/** Throws errors as the node reports them: `{ code, message, detail, hint, position }`. */
async function request(path, body, signal) {
  const headers = { "content-type": "application/json" };
  const token = login()?.token;
  if (token) headers.authorization = `Bearer ${token}`;
  let response, answer;
  try {
    response = await fetch(`api/${path}`, { method: body ? "POST" : "GET", headers, body: body && JSON.stringify(body), signal });
    if (response.headers.get("content-type") === "application/json") answer = await response.json();
  } catch {
    throw { message: "This node does not answer.", hint: "Every node of the cluster has a console." };
  }
  if (response.ok) return answer;
  if (response.status === 401 && token && token === login()?.token) setLogin(null);
  throw answer?.error ?? { message: `HTTP status ${response.status}` };
}

export const terms = () => request("login");

export async function logIn(user, password, database) {
  const { token } = await request("login", { user, password, database });
  setLogin({ token, user, database: database || user });
}

export async function logOut() {
  await request("logout", {}, AbortSignal.timeout(SILENCE_MILLIS)).catch(() => {});
  sessionStorage.clear();
  setLogin(null);
}

export const useDatabase = (database) => setLogin({ ...login(), database });

/** `{ results, notices, error, millis }` of some statements. */
export const run = (sql, { write = false, timeout, signal } = {}) =>
  request("sql", { sql, write, database: login()?.database, timeout_millis: timeout }, signal);

export const isNumber = (type) => /^(smallint|integer|bigint|real|double precision|numeric(\(.*\))?|oid)$/.test(type);
export const isTime = (type) => /^(date|timestamp[^[]*)$/.test(type);

/** Of PostgreSQL's ISO style. */
export const toDate = (text) => new Date(text.replace(" ", "T").replace(/(:\d\d(\.\d+)?[+-]\d\d)$/, "$1:00"));

function value(text, type) {
  if (text === null) return null;
  if (isNumber(type)) return Number(text);
  if (isTime(type)) return toDate(text);
  return type === "boolean" ? text === "t" : text;
}

/** The rows of one query, as objects with numbers, dates and booleans. */
export async function rows(sql, { write, timeout = PAGE_TIMEOUT_MILLIS, signal } = {}) {
  const ends = [AbortSignal.timeout(timeout + SILENCE_MILLIS), signal].filter(Boolean);
  const { results, error } = await run(sql, { write, timeout, signal: AbortSignal.any(ends) });
  if (error) throw error;
  const { columns, rows, truncated } = results.at(-1);
  const objects = rows.map((row) => Object.fromEntries(columns.map(({ name, type }, at) => [name, value(row[at], type)])));
  return Object.assign(objects, { truncated });
}

/** A text in SQL, whatever `standard_conforming_strings` is. */
export const literal = (text) => `E'${text.replaceAll("\\", "\\\\").replaceAll("'", "''")}'`;
