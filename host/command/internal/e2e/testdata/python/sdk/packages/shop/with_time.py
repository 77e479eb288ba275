import datetime

VALUE = datetime.datetime.now().isoformat()
