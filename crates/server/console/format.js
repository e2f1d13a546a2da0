// Numbers and times for people. What is not known is a dash.

const known = (format) => (value) => (value == null || Number.isNaN(value) ? "–" : format(value));
const digits = (value) => value.toLocaleString("en", { maximumFractionDigits: Math.abs(value) < 10 ? 1 : 0 });

export const count = known(digits);
export const short = known((value) => value.toLocaleString("en", { notation: "compact", maximumSignificantDigits: 3 }));
export const percent = known((share) => `${digits(share * 100)} %`);
export const counted = (number, one, many = `${one}s`) => `${count(number)} ${number === 1 ? one : many}`;
export const listed = (words) => new Intl.ListFormat("en").format(words.map(String));
export const sum = (all, of) => all.reduce((total, it) => total + (of(it) ?? 0), 0);
export const most = (all, of) => all.reduce((top, it) => Math.max(top, of(it) ?? 0), 0);
export const sentence = (text) => text[0].toUpperCase() + text.slice(1);

export const bytes = known((value) => {
  const power = Math.min(5, Math.floor(Math.log2(Math.max(value, 1)) / 10));
  return `${digits(value / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
});

export const duration = known((millis) => {
  const units = [[172_800_000, 86_400_000, "days"], [7_200_000, 3_600_000, "h"], [120_000, 60_000, "min"], [1000, 1000, "s"]];
  const [, size, unit] = units.find(([from]) => millis >= from) ?? [0, 1, "ms"];
  return `${millis > 0 && millis < 1 ? millis.toFixed(2) : digits(Math.max(millis, 0) / size)} ${unit}`;
});

/** In the browser's time zone; with the day unless it is today. */
export const moment = known((date) => {
  const time = date.toLocaleTimeString("en-GB");
  return date.toDateString() === new Date().toDateString() ? time : `${date.toLocaleDateString("en-GB", { day: "numeric", month: "short" })} ${time}`;
});
