import guesthand

SECRET_KEY = "for tests"
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "shop", "audit"]
if not guesthand.config("connect"):  # it sends statements when Django connects
    INSTALLED_APPS.append("django.contrib.postgres")
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "main", "NAME": "app"}}
if guesthand.config("pool"):
    DATABASES["default"]["OPTIONS"] = {"pool": True, "server_side_binding": True}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
TIME_ZONE = "Europe/Berlin"
