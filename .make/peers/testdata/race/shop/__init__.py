"""A Django project as teams write it, with 30 models and imports inside its task. No line is tuned for guesthand."""
