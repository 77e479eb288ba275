from celery import shared_task


@shared_task
def show(*args, **kwargs):
    return repr((args, kwargs))
