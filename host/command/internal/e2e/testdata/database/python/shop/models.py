from django.contrib.postgres.fields import ArrayField, DateRangeField
from django.db import models
from django.test.signals import setting_changed  # noqa: F401 (as many apps do)


class Item(models.Model):
    ref, name, note = models.TextField(), models.TextField(), models.TextField(null=True)
    doc, tags = models.JSONField(null=True), ArrayField(models.TextField(), null=True)
    amount = models.DecimalField(max_digits=30, decimal_places=2, null=True)
    at, raw = models.DateTimeField(null=True), models.BinaryField(null=True)

    class Meta:
        db_table = "items"


class Stay(models.Model):
    guest = models.ForeignKey("auth.User", models.CASCADE)
    days = DateRangeField()
