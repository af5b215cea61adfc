"""A site of a small Django application: users, sessions, and the backup codes of django-otp.

    application.py PORT USER migrate [APP MIGRATION]
    application.py PORT USER work SITE

The password is in the variable DATABASE_PASSWORD. `work` prints each user that it has registered and each password that it has
set, and ends when its standard input does.
"""

import itertools
import os
import random
import select
import sys

import django
import pymysql
from django.conf import settings
from django.core.management import call_command
from django.db import DatabaseError, connection, transaction
from django.db.migrations.executor import MigrationExecutor
from django.utils import timezone

SHARED_USERS = 5
# At a polled site each crossing locks its row for a cycle, so most requests there only register a user.
CROSSING_INTERVAL = 20
# Refusals that a single database has, too: a column that this version of the code lacks, a deadlock, or a row that was just deleted.
# A link that is cut off also holds its locks for up to a minute, which is longer than OceanBase waits.
EXPECTED_ERRORS = {1048, 1205, 1213, 1364, 1451, 1452}


def configure(port, user):
    pymysql.install_as_MySQLdb()
    database = {
        "ENGINE": "django.db.backends.mysql",
        "NAME": "shop",
        "HOST": "127.0.0.1",
        "PORT": port,
        "USER": user,
        "PASSWORD": os.environ["DATABASE_PASSWORD"],
    }
    apps = ["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions", "django_otp.plugins.otp_static"]
    settings.configure(DATABASES={"default": database}, INSTALLED_APPS=apps, SECRET_KEY="test", USE_TZ=True)
    django.setup()
    # OceanBase reports the version 5.7.
    connection.features.__dict__["minimum_database_version"] = None


def deployed_models():
    """The models as of the migrations that this site has."""
    loader = MigrationExecutor(connection).loader
    return loader.project_state(list(loader.applied_migrations)).apps


def register(models, name):
    with transaction.atomic():
        user = models.get_model("auth", "User").objects.create(username=name)
        device = models.get_model("otp_static", "StaticDevice").objects.create(user=user, name=name)
        device.token_set.create(token="code")
    print("user", name, flush=True)


def log_in(models, user, key):
    models.get_model("auth", "User").objects.filter(username=user).update(last_login=timezone.now())
    models.get_model("sessions", "Session").objects.create(session_key=key, session_data=user, expire_date=timezone.now())


def change_password(models, user, password):
    if models.get_model("auth", "User").objects.filter(username=user).update(password=password):
        print("password", user, password, flush=True)


def use_oldest_device(models, removes):
    device = models.get_model("otp_static", "StaticDevice").objects.order_by("id").first()
    if device and removes:
        device.delete()
    elif device:
        device.token_set.create(token="more")


def work(site):
    models = deployed_models()
    is_first = site == "east"
    for number in itertools.count():
        if select.select([sys.stdin], [], [], 0.1)[0]:
            return

        name = f"{site}{number}"
        shared = f"east{random.randrange(SHARED_USERS)}"
        try:
            register(models, name)
            if is_first:
                change_password(models, shared, name)
                use_oldest_device(models, removes=number % 3 == 0)
            elif number % CROSSING_INTERVAL == 0:
                log_in(models, shared, name)
                use_oldest_device(models, removes=False)
        except DatabaseError as error:
            if error.args[0] not in EXPECTED_ERRORS:
                raise
            models = deployed_models()


def main(port, user, command, *arguments):
    configure(port, user)
    if command == "migrate":
        call_command("migrate", *arguments, verbosity=0)
    else:
        work(*arguments)


if __name__ == "__main__":
    main(*sys.argv[1:])
