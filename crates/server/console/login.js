// The page of those who have no token.

import { logIn, terms } from "./api.js";
import { h } from "./dom.js";
import { report } from "./parts.js";

export async function loginPage() {
  const said = h("div", { role: "alert" });
  const card = (...body) => h("main.login", h("div.card", h("img", { src: "console/icon.svg", alt: "" }), h("h1", "Log in to PhantomDB"), body));
  let needs;
  try {
    needs = await terms();
  } catch (error) {
    return card(report(error));
  }
  if (needs.needs_tls) {
    const secure = `https://${location.host}${location.pathname}`;
    return card(h("p", "Passwords from other machines must be encrypted."), h("a.button.primary", { href: secure }, "Go on with HTTPS"));
  }
  const field = (label, attributes) => h("label", label, h("input", { autocapitalize: "none", spellcheck: "false", ...attributes }));
  const onsubmit = async (event) => {
    event.preventDefault();
    const { user, password = "", database } = Object.fromEntries(new FormData(event.target));
    await logIn(user, password, database).catch((error) => said.replaceChildren(report(error)));
  };
  return card(
    h("p.quiet", needs.needs_password ? "With a role of the database. The console shows what that role may see." : "This node trusts your machine: a role needs no password."),
    h(
      "form",
      { onsubmit },
      field("Role", { name: "user", required: true, autocomplete: "username", value: !needs.needs_password && "phantom" }),
      needs.needs_password && field("Password", { name: "password", type: "password", required: true, autocomplete: "current-password" }),
      field("Database", { name: "database", value: "phantom" }),
      said,
      h("button.primary", "Log in"),
    ),
  );
}
