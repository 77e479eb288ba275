from celery import Celery

app = Celery("proj", include=["proj.tasks"])
app.config_from_object({"CELERY_TASK_ROUTES": {"billing.*": {"queue": "mails"}}}, namespace="CELERY")
app.autodiscover_tasks(["billing"])
