"""Django's migrations, query sets and introspection.

usage: django_tour.py DSN
"""

import io
from decimal import Decimal

import django
from django.conf import settings
from mapper_steps import own_database, raises, same, step

options = own_database("tour_django")
settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}},
    INSTALLED_APPS=[f"django.contrib.{name}" for name in ("contenttypes", "auth", "sessions", "postgres")],
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
)
django.setup()

# Models can only be imported once Django is set up.
from django.contrib.auth.models import Group, Permission, User
from django.contrib.postgres.aggregates import ArrayAgg
from django.contrib.postgres.fields import ArrayField
from django.contrib.postgres.indexes import BrinIndex, GinIndex
from django.core.management import call_command
from django.db import IntegrityError, connection, models, transaction
from django.db.models import Count, Exists, F, OuterRef, Q, Subquery, Sum, Window
from django.db.models.functions import Lower, Now, Rank, TruncYear


class Order(models.Model):
    user = models.ForeignKey(User, models.CASCADE)
    code = models.CharField(max_length=20, unique=True, db_comment="as printed")
    count = models.PositiveIntegerField()
    price = models.DecimalField(max_digits=8, decimal_places=2, default=Decimal("1.50"))
    twice = models.GeneratedField(expression=F("count") * 2, output_field=models.IntegerField(), db_persist=True)
    placed = models.DateTimeField(db_default=Now())
    source = models.GenericIPAddressField(default="10.0.0.1")
    tags = ArrayField(models.TextField(), default=list)
    facts = models.JSONField(default=dict)

    class Meta:
        app_label = "sessions"
        db_table = "orders"
        indexes = [GinIndex(fields=["facts"], name="by_facts"), BrinIndex(fields=["placed"], name="by_time")]
        constraints = [models.UniqueConstraint(Lower("code"), condition=Q(count__gt=0), name="one_code")]


def command(*arguments, **options):
    out = io.StringIO()
    call_command(*arguments, stdout=out, **options)
    return out.getvalue()


def field(name, made):
    made.set_attributes_from_name(name)
    made.model = Order
    return made


orders = Order.objects.order_by("code")

with step("migrate"):
    command("migrate")
    assert "No migrations to apply" in command("migrate")

with step("users, groups, permissions"):
    ann, staff = User.objects.create(username="ann"), Group.objects.create(name="staff")
    staff.permissions.set(Permission.objects.filter(codename__startswith="view"))
    ann.groups.add(staff)
    same((True, False), (ann.has_perm("auth.view_user"), ann.has_perm("auth.add_user")))

with step("a model with PostgreSQL's fields and indexes"), connection.schema_editor() as editor:
    editor.create_model(Order)

with step("bulk_create, bulk_update, upsert"):
    made = orders.bulk_create(Order(user=ann, code=f"c{n}", count=n, tags=["x"], facts={"a": {"n": n}}) for n in (1, 2, 3))
    made[0].count = 4
    orders.bulk_update(made, ["count", "tags", "facts"])
    again = Order(user=ann, code="c2", count=5)
    orders.bulk_create([again], update_conflicts=True, unique_fields=["code"], update_fields=["count"])
    same([8, 10, 6], [order.twice for order in orders.all()])

with step("lookups, aggregates, subqueries, windows"):
    same(2, orders.filter(facts__a__n__gt=1, facts__has_key="a", tags__overlap=["x"], code__icontains="C").count())
    same(3, orders.filter(source__startswith="10.").count())
    totals = orders.aggregate(sum=Sum(F("price") * F("count")), codes=ArrayAgg("code", order_by="-count"))
    same({"sum": Decimal("18.00"), "codes": ["c2", "c1", "c3"]}, totals)
    own = orders.filter(user=OuterRef("pk"))
    same("c1", User.objects.filter(Exists(own)).annotate(first=Subquery(own.values("code")[:1])).get().first)
    same("c2", orders.annotate(rank=Window(Rank(), order_by="-count")).get(rank=1).code)
    same(3, Order.objects.values(year=TruncYear("placed")).annotate(n=Count("id")).get()["n"])

with step("savepoints, row locks, a server-side cursor"), transaction.atomic():
    with raises(IntegrityError), transaction.atomic():
        orders.create(user=ann, code="C1", count=1)
    same(3, len(orders.select_related("user").select_for_update(of=["self"], skip_locked=True)))
    same(3, len(list(orders.iterator(chunk_size=2))))

with step("a foreign key is checked at commit"), raises(IntegrityError), transaction.atomic():
    orders.create(user_id=99, code="lost", count=1)

with step("fields are added, altered and removed"):
    old = field("note", models.CharField(max_length=5, default="7", db_index=True))
    new = field("number", models.IntegerField(null=True))
    with connection.schema_editor() as editor:
        editor.add_field(Order, old)
    with connection.schema_editor() as editor:
        editor.alter_field(Order, old, new)
        editor.remove_field(Order, new)
        editor.alter_field(Order, Order._meta.pk, field("id", models.AutoField(primary_key=True)))

with step("introspection"), connection.cursor() as cursor:
    assert "max_length=20, db_comment='as printed'" in command("inspectdb", "orders")
    found = connection.introspection.get_constraints(cursor, "orders")
    same(("gin", "brin", True), (found["by_facts"]["type"], found["by_time"]["type"], found["one_code"]["unique"]))

with step("flush, and migrate backwards"):
    command("flush", interactive=False)
    same(1, User.objects.create(username="bo").pk)
    with connection.schema_editor() as editor:
        editor.delete_model(Order)
    command("migrate", "contenttypes", "zero")
    same(["django_migrations", "django_session"], connection.introspection.table_names())
