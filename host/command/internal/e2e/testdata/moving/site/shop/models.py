from django.db import models


class Booking(models.Model):
    id = models.AutoField(primary_key=True)
    number = models.IntegerField()
    retries = models.IntegerField()
    early = models.BooleanField()
