//! The folder that the drivers are installed into.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::peer::{cache_folder, quietly};

/// What is installed, with the versions that the tours were written against.
const PYTHON_PACKAGES: [&str; 2] = ["psycopg[binary]>=3.2,<4", "asyncpg>=0.30,<1"];
const MAPPER_PACKAGES: [&str; 4] = [
    "sqlalchemy>=2,<3",
    "alembic>=1.13,<2",
    "django>=5.2,<6",
    "psycopg[binary]>=3.2,<4",
];
const PGCLI_PACKAGES: [&str; 2] = ["pgcli>=4,<5", "psycopg[binary]>=3.2,<4"];
const PROCRASTINATE_PACKAGES: [&str; 2] = ["procrastinate>=3.5,<4", "psycopg[binary]>=3.2,<4"];
const VALIDATOR_PACKAGES: [&str; 1] = ["kubernetes-validate>=1.35,<2"];
const NODE_PACKAGES: [&str; 3] = ["pg@8", "pg-cursor@2", "pg-copy-streams@7"];
const BROWSER_PACKAGES: [&str; 3] = ["playwright-core@1", "axe-core@4", "pg@8"];
const DRIZZLE_PACKAGES: [&str; 3] = ["drizzle-kit@0.31", "drizzle-orm@0.45", "pg@8"];

/// A scratch folder: removed at the end unless it is kept for the next run.
pub struct Scratch {
    folder: PathBuf,
    _temporary: Option<TempDir>,
}

impl Scratch {
    pub fn open(keep: bool) -> Result<Scratch> {
        if keep {
            let folder = cache_folder()?.join("clients");
            fs::create_dir_all(&folder)?;
            return Ok(Scratch {
                folder,
                _temporary: None,
            });
        }
        let temporary = TempDir::new_in(cache_folder()?)?;
        Ok(Scratch {
            folder: temporary.path().to_owned(),
            _temporary: Some(temporary),
        })
    }

    /// The interpreter of a virtual environment that has psycopg and asyncpg.
    pub fn python_with_drivers(&self) -> Result<PathBuf> {
        self.python("python-2", &PYTHON_PACKAGES)
    }

    /// The same with SQLAlchemy, Alembic and Django.
    pub fn python_with_mappers(&self) -> Result<PathBuf> {
        self.python("mappers", &MAPPER_PACKAGES)
    }

    /// The same with pgcli.
    pub fn python_with_pgcli(&self) -> Result<PathBuf> {
        self.python("pgcli", &PGCLI_PACKAGES)
    }

    /// The same with Procrastinate.
    pub fn python_with_procrastinate(&self) -> Result<PathBuf> {
        self.python("procrastinate", &PROCRASTINATE_PACKAGES)
    }

    /// The program `kubernetes-validate`.
    pub fn kubernetes_validator(&self) -> Result<PathBuf> {
        let python = self.python("kubernetes", &VALIDATOR_PACKAGES)?;
        Ok(python.with_file_name("kubernetes-validate"))
    }

    fn python(&self, name: &str, packages: &[&str]) -> Result<PathBuf> {
        let environment = self.folder.join(name);
        let python = environment.join("bin/python");
        self.once(name, || {
            println!(
                "  installing {} into {}",
                packages.join(" "),
                environment.display()
            );
            quietly(
                Command::new("python3")
                    .args(["-m", "venv"])
                    .arg(&environment),
            )?;
            quietly(
                Command::new(&python)
                    .args([
                        "-m",
                        "pip",
                        "install",
                        "--quiet",
                        "--disable-pip-version-check",
                    ])
                    .args(packages),
            )
        })
        .with_context(|| format!("installing {name} (needs python3 with venv, and PyPI)"))?;
        Ok(python)
    }

    /// A folder whose `node_modules` has node-postgres.
    pub fn folder_with_node_postgres(&self) -> Result<PathBuf> {
        self.node("node", &NODE_PACKAGES)
    }

    /// The same with drizzle-kit.
    pub fn folder_with_drizzle(&self) -> Result<PathBuf> {
        self.node("drizzle", &DRIZZLE_PACKAGES)
    }

    /// The same with Playwright, without a browser of its own, and axe.
    pub fn folder_with_browser_driver(&self) -> Result<PathBuf> {
        self.node("browser", &BROWSER_PACKAGES)
    }

    fn node(&self, name: &str, packages: &[&str]) -> Result<PathBuf> {
        let folder = self.folder.join(name);
        self.once(name, || {
            println!(
                "  installing {} into {}",
                packages.join(" "),
                folder.display()
            );
            fs::create_dir_all(&folder)?;
            quietly(
                Command::new("npm")
                    .args(["install", "--silent", "--no-audit", "--no-fund", "--prefix"])
                    .arg(&folder)
                    .args(packages),
            )
        })
        .with_context(|| format!("installing {name} (needs npm)"))?;
        Ok(folder)
    }

    /// Installs unless an earlier run did so to the end.
    fn once(&self, name: &str, install: impl FnOnce() -> Result<()>) -> Result<()> {
        let done: &Path = &self.folder.join(format!("{name}.installed"));
        if !done.exists() {
            install()?;
            fs::write(done, "")?;
        }
        Ok(())
    }
}
