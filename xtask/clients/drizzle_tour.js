// Drizzle's migrations, query builder and relational queries, in a database of their own.
//
// usage: node drizzle_tour.js DSN      (from a folder that has drizzle-orm, drizzle-kit and pg)
// Prints one JSON line per step. A step that fails does not stop the tour.

'use strict'
const { deepStrictEqual: same, rejects } = require('node:assert')
const fs = require('node:fs')
const path = require('node:path')
const need = require('node:module').createRequire(path.join(process.cwd(), 'tour.js'))
const pg = need('pg')
const kit = need('drizzle-kit/api')
const t = need('drizzle-orm/pg-core')
const { arrayContains, count, eq, relations, sql } = need('drizzle-orm')
const { drizzle } = need('drizzle-orm/node-postgres')
const { migrate } = need('drizzle-orm/node-postgres/migrator')

const state = t.pgEnum('state', ['draft', 'out'])
const authors = t.pgTable('authors', {
  id: t.integer().primaryKey().generatedAlwaysAsIdentity(),
  name: t.varchar({ length: 40 }).notNull().unique(),
})
const booksWith = (more) =>
  t.pgTable(
    'books',
    {
      id: t.uuid().primaryKey().defaultRandom(),
      author: t.integer().references(() => authors.id, { onDelete: 'cascade' }),
      title: t.text().notNull(),
      tags: t.text().array(),
      ...more,
    },
    (own) => [t.index('by_tags').using('gin', own.tags)],
  )
const books = booksWith({ state: state().notNull().default('draft'), added: t.timestamp({ precision: 3 }).defaultNow() })
const totals = t.pgMaterializedView('totals').as((q) => q.select({ n: count().as('n') }).from(books))
const versions = [{}, { authors, books: booksWith({}) }, { state, authors, books, totals }]
const links = {
  ofAuthors: relations(authors, ({ many }) => ({ books: many(books) })),
  ofBooks: relations(books, ({ one }) => ({ by: one(authors, { fields: [books.author], references: [authors.id] }) })),
}

async function step(name, body) {
  const error = await body().then(
    () => null,
    (caught) => `${caught.cause ?? ''} ${caught}`.trim(),
  )
  console.log(JSON.stringify({ step: name, ok: error === null, optional: false, error }))
}

// What `drizzle-kit generate` would have written for each version.
async function writeMigrations(folder) {
  const snapshots = versions.map((version) => kit.generateDrizzleJson(version))
  const entries = []
  for (let n = 1; n < snapshots.length; n++) {
    const statements = await kit.generateMigration(snapshots[n - 1], snapshots[n])
    fs.writeFileSync(path.join(folder, `${n}.sql`), statements.join('--> statement-breakpoint\n'))
    entries.push({ tag: `${n}`, when: n })
  }
  fs.mkdirSync(path.join(folder, 'meta'))
  fs.writeFileSync(path.join(folder, 'meta/_journal.json'), JSON.stringify({ entries }))
}

async function tour(db) {
  await step('generated migrations, twice', async () => {
    const migrationsFolder = fs.mkdtempSync('migrations-')
    await writeMigrations(migrationsFolder)
    await migrate(db, { migrationsFolder })
    await migrate(db, { migrationsFolder })
    fs.rmSync(migrationsFolder, { recursive: true })
  })
  await step('insert and upsert', async () => {
    await db.insert(authors).values([{ name: 'Ann' }, { name: 'B' }])
    const upsert = db.insert(authors).values({ name: 'B' }).onConflictDoUpdate({ target: authors.name, set: { name: 'Bo' } })
    same(await upsert.returning(), [{ id: 2, name: 'Bo' }])
    await db.insert(books).values(['a', 'b', 'c'].map((title) => ({ author: 1, title, tags: ['x', title] })))
  })
  await step('nested relational queries', async () => {
    const found = await db.query.authors.findMany({
      orderBy: authors.id,
      with: { books: { orderBy: (own, { desc }) => desc(own.title), limit: 2, with: { by: true } } },
    })
    const shown = found.map((author) => author.books.map((book) => `${book.title} ${book.state} ${book.by.name}`))
    same(shown, [['c draft Ann', 'b draft Ann'], []])
  })
  await step('a prepared join', async () => {
    const joined = db.select({ name: authors.name }).from(books).innerJoin(authors, eq(books.author, authors.id))
    const query = joined.where(arrayContains(books.tags, sql.placeholder('tags'))).prepare('by_tags')
    same(await query.execute({ tags: ['b'] }), [{ name: 'Ann' }])
  })
  await step('nested transactions, a materialized view', async () => {
    await db.transaction(async (outer) => {
      await outer.delete(books).where(eq(books.title, 'a'))
      await rejects(outer.transaction((inner) => inner.insert(books).values({ author: 9, title: 'lost' })))
      await outer.refreshMaterializedView(totals)
    })
    same(await db.select().from(totals), [{ n: 2 }])
  })
  await step('push finds no difference', async () => {
    same((await kit.pushSchema(versions.at(-1), db)).statementsToExecute, [])
  })
}

async function main() {
  const url = new URL(process.argv[2])
  const admin = new pg.Pool({ connectionString: url.href })
  const drop = () => admin.query('DROP DATABASE IF EXISTS tour_drizzle')
  await drop()
  await admin.query('CREATE DATABASE tour_drizzle')
  url.pathname = '/tour_drizzle'
  const db = drizzle(url.href, { schema: { authors, books, ...links } })
  await tour(db)
  await db.$client.end()
  await drop()
  await admin.end()
}

main()
