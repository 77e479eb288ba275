from datetime import UTC, datetime

from celery import shared_task

from .models import Booking


@shared_task(bind=True, autoretry_for=(ConnectionError,), retry_backoff=True)
def book(self, number, due):
    Booking.objects.create(number=number, retries=self.request.retries, early=datetime.now(UTC) < due)
    if number % 10 == 0 and not self.request.retries:
        raise ConnectionError("after the row was written")
    if number == 1000:
        self.app.send_task("old.note", [number], queue="old", countdown=1)
