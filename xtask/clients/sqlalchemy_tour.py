"""SQLAlchemy's mapper and inspector, and Alembic's migrations.

usage: sqlalchemy_tour.py DSN [TABLES]      (how many tables are reflected at once; 1000)
"""

import sys
import time
from decimal import Decimal

import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from alembic.operations import Operations
from mapper_steps import own_database, raises, same, step
from sqlalchemy import orm
from sqlalchemy.dialects import postgresql as pg

TABLES = int(sys.argv[2]) if len(sys.argv) > 2 else 1000
engine = sa.create_engine("postgresql+psycopg://", connect_args=own_database("tour_sqlalchemy"))
Base = orm.declarative_base()


class Author(Base):
    __tablename__ = "author"
    __table_args__ = {"comment": "who writes"}
    id = sa.Column(sa.Integer, sa.Identity(start=10), primary_key=True)
    name = sa.Column(sa.String(40), nullable=False, unique=True, comment="as printed")
    since = sa.Column(sa.DateTime(timezone=True), server_default=sa.func.now())
    books = orm.relationship("Book", backref="author", order_by="Book.id", passive_deletes=True)


class Book(Base):
    __tablename__ = "book"
    id = sa.Column(sa.BigInteger, primary_key=True)
    author_id = sa.Column(sa.ForeignKey("author.id", ondelete="CASCADE"), index=True)
    title = sa.Column(sa.Text, nullable=False)
    state = sa.Column(sa.Enum("draft", "out", name="state"), server_default="draft")
    price = sa.Column(sa.Numeric(8, 2), sa.CheckConstraint("price >= 0", name="not_negative"))
    letters = sa.Column(sa.Integer, sa.Computed("length(title)", persisted=True))
    tags = sa.Column(pg.ARRAY(sa.Text))
    facts = sa.Column(pg.JSONB)
    __table_args__ = (
        sa.Index("by_facts", facts, postgresql_using="gin", postgresql_ops={"facts": "jsonb_path_ops"}),
        sa.Index("by_title", sa.func.lower(title), postgresql_where=price > 0),
    )


def differences(connection):
    context = MigrationContext.configure(connection, opts={"compare_server_default": True})
    return compare_metadata(context, Base.metadata)


with step("create_all, twice"):
    Base.metadata.create_all(engine)
    Base.metadata.create_all(engine)

with step("Alembic finds no difference"), engine.connect() as c:
    same([], differences(c))

with step("a unit of work"), orm.Session(engine) as s, s.begin():
    books = [Book(title="b" * n, price=n, tags=["x", str(n)], facts={"pages": n}) for n in (1, 2, 3)]
    s.add_all([Author(name="Ann", books=books), Author(name="Bo")])
    s.flush()
    same([(10, n, "draft") for n in (1, 2, 3)], [(b.author_id, b.letters, b.state) for b in books])

with step("eager loading, JSON, arrays"), orm.Session(engine) as s:
    for load in orm.joinedload, orm.selectinload, orm.subqueryload:
        s.expunge_all()
        found = s.scalars(sa.select(Author).options(load(Author.books)).order_by(Author.id).limit(5))
        same([3, 0], [len(author.books) for author in found.unique()])
    wanted = Book.facts["pages"].as_integer() > 1, Book.tags.contains(["x"]), Book.author.has(name="Ann")
    same(Decimal("5.00"), s.scalar(sa.select(sa.func.sum(Book.price)).where(*wanted)))

with step("upsert, savepoint, row locks, a streamed result"), engine.begin() as c:
    upsert = pg.insert(Author).values([{"name": "Bo"}, {"name": "Cy"}])
    upsert = upsert.on_conflict_do_update(index_elements=["name"], set_={"since": sa.func.now()})
    same([False, True], c.scalars(upsert.returning(sa.literal_column("xmax = 0"))).all())
    with raises(sa.exc.IntegrityError), c.begin_nested():
        c.execute(sa.update(Book).values(price=-1))
    c.execute(sa.update(Book).values({Book.tags[1]: "y"}))
    same(3, len(c.execute(sa.select(Book.id).join(Author).with_for_update(of=Book)).all()))
    streamed = sa.select(Book.tags[1]).where(Book.price > 0).execution_options(yield_per=2)
    same(["y"] * 3, c.scalars(streamed).all())

with step("the inspector"), engine.connect() as c:
    c.exec_driver_sql("CREATE MATERIALIZED VIEW titles AS SELECT title FROM book")
    c.exec_driver_sql("CREATE TEMP TABLE notes (n int)")
    look = sa.inspect(c)
    same(["author", "book"], sorted(look.get_table_names()))
    same((["titles"], ["notes"]), (look.get_materialized_view_names(), look.get_temp_table_names()))
    same(10, look.get_columns("author")[0]["identity"]["start"])
    same("gin", look.get_indexes("book")[0]["dialect_options"]["postgresql_using"])
    same("price >= 0::numeric", look.get_check_constraints("book")[0]["sqltext"])
    same(["draft", "out"], look.get_enums()[0]["labels"])

with step("Alembic: upgrade and downgrade"), engine.begin() as c:
    op = Operations(MigrationContext.configure(c))
    op.add_column("book", sa.Column("stock", sa.Text, nullable=False, server_default="0"))
    op.alter_column("book", "stock", server_default=None)
    op.alter_column("book", "stock", type_=sa.Integer, postgresql_using="stock::int", new_column_name="left")
    op.create_unique_constraint("one_title", "book", ["author_id", "title"])
    same(["remove_column", "remove_constraint"], sorted(found[0] for found in differences(c)))
    op.drop_constraint("one_title", "book")
    op.drop_column("book", "left")
    same([], differences(c))

with step("drop_all"):
    Base.metadata.drop_all(engine)
    same([], sa.inspect(engine).get_table_names())

with step(f"reflection of {TABLES} tables"), engine.connect() as c:
    for n in range(TABLES):
        c.exec_driver_sql(
            f"CREATE TABLE t{n} (id serial PRIMARY KEY, name varchar(20) UNIQUE, n int CHECK (n > 0),"
            f" at timestamptz DEFAULT now(), parent int REFERENCES t{n // 2}); CREATE INDEX ON t{n} (parent, at)"
        )
        c.commit()
    began, reflected = time.monotonic(), sa.MetaData()
    reflected.reflect(c)
    print(f"reflected in {time.monotonic() - began:.2f} s")
    same([(5, 4, 1)] * TABLES, [(len(t.c), len(t.constraints), len(t.indexes)) for t in reflected.tables.values()])
