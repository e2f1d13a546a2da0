use super::*;

/// The first file has the rules.
fn read(files: &[(&str, &str)]) -> Result<Rules, String> {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name);
    std::fs::create_dir(path("more")).expect("a folder");
    for (name, text) in files {
        std::fs::write(path(name), text).expect("a file");
    }
    let ident = Some(path("ident")).filter(|file| file.exists());
    Rules::read(&path(files[0].0), ident.as_deref())
}

/// `user database address [tls]`, of a member of `staff`.
fn attempt(line: &str) -> Attempt<'_> {
    let words = Vec::from_iter(line.split(' '));
    Attempt {
        user: words[0],
        database: words[1],
        address: words[2].parse().ok(),
        is_encrypted: words.len() > 3,
        is_member_of: &|role| role == "staff",
    }
}

#[tokio::test]
async fn the_first_rule_that_fits_decides() {
    let hba = r#"
        # A comment that goes on: \
        host all all all trust
        local     replication  all                      trust
        local     sameuser     all                      peer   # its own
        local     "all","a#""b" ann, bob                md5
        host      all          @leavers    all          reject
        include_if_exists missing
        include_dir more
        hostssl   samerole     all         10.1.2.3/16  cert
        hostnossl /^test_\d+$  +staff      10.1.0.0 \
                                           255.255.0.0  password
        host      all          +admins     all          trust
        host      all          all         fd00::/8     scram-sha-256
        host      shop         all         samehost     trust
        host      all          all         localhost    md5
    "#;
    let rules = read(&[
        ("hba", hba),
        ("leavers", "eve, ed\nflo # since May"),
        ("more/2.conf", "host all cy all trust"),
        ("more/1.conf", "host /^s.*p$ cy 0/0 md5"),
        ("more/0.conf.old", "host all all all trust"),
    ]);
    let rules = rules.expect("good rules");
    for (client, expected) in [
        ("ann replication socket", "no pg_hba.conf entry"),
        ("ann  socket", "Peer"),
        ("bob all socket", "Md5"),
        ("bob a#\"b socket", "Md5"),
        ("bob shop socket", "no pg_hba.conf entry for host \"[local]"),
        ("flo shop 127.0.0.1", "pg_hba.conf rejects"),
        ("cy shop 192.0.2.1", "Md5"),
        ("cy sh\nop 192.0.2.1", "Md5"),
        ("ann staff 10.1.9.9 tls", "Cert"),
        ("ann staff 10.1.9.9", "no pg_hba.conf entry"),
        ("ann staff 10.2.9.9 tls", "no pg_hba.conf entry"),
        ("ann test_12 ::ffff:10.1.9.9", "Md5"),
        ("ann test_12 10.1.9.9 tls", "no pg_hba.conf entry"),
        ("ann test_x 10.1.9.9", "no pg_hba.conf entry"),
        ("ann shop fd00::1", "Scram"),
        ("ann shop 127.0.0.1", "Trust"),
        ("ann other 127.0.0.1", "Md5"),
    ] {
        let said = match rules.rule_for(&attempt(client)).await {
            Ok(rule) => format!("{:?}", rule.method),
            Err(error) => error.message.clone(),
        };
        assert!(said.starts_with(expected), "{client}: {said}");
    }
}

#[test]
fn no_line_is_passed_over() {
    for (line, why) in [
        ("hosts all all all md5", "invalid connection type"),
        ("host all all", "end-of-line before IP address"),
        ("host all all 10.0.0.1 md5", "invalid IP mask"),
        ("host all all 10.0.0.0/33 md5", "invalid network"),
        ("host all all ::ffff:10.0.0.0/104 md5", "as an IPv4"),
        ("host all all .example.com md5", "not supported"),
        ("host all all all md5,trust", "multiple values"),
        ("host all all all ldap", "\"ldap\" is not supported"),
        ("host all all all peer", "local sockets"),
        ("host all all all cert", "hostssl"),
        ("hostssl all all all cert clientname=DN", "not supported"),
        ("local all all peer map=staff", "--ident-file"),
        ("local all /( md5", "invalid regular expression"),
        ("local all @missing md5", "could not open"),
        ("include_dir \"\"", "empty"),
        ("include hba", "name each other"),
    ] {
        let error = read(&[("hba", &format!("local all all md5\n{line}"))]).err();
        let error = error.expect(line);
        assert!(error.contains("line 2") && error.contains(why), "{error}");
    }
    assert!(read(&[("hba", "# nothing")]).is_err());
}

#[test]
fn a_map_says_which_role_an_identity_may_be() {
    let ident = "m root all\nm www +staff\nm cron +admins\nm /^(.*)@shop$ \\1\nother bob ann";
    let rules = read(&[("hba", "local all all peer map=m"), ("ident", ident)]);
    let rules = rules.expect("good rules");
    let allows = |identity| rules.allows(&rules.rules[0], identity, &attempt("ann shop socket"));
    assert!(["root", "www", "ann@shop"].into_iter().all(allows));
    assert!(!["ann", "cron", "bob", "all@shop"].into_iter().any(allows));
}
