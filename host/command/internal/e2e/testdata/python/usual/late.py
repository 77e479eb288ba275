"""Its top level needs a message."""

import guesthand

attempt = guesthand.Message().attempt
