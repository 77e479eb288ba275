import hashlib
import hmac
import json

from django.core.validators import validate_email
from django.template.loader import render_to_string
from django.utils import translation

from shop.billing import Bill


def signed_receipt(bill: Bill, email: str) -> tuple[str, str]:
    validate_email(email)
    with translation.override(bill.order.customer.language):
        html = render_to_string("shop/receipt.html", {"bill": bill})
    body = json.dumps({"to": email, "html": html.strip()})
    return body, hmac.new(b"key", body.encode(), hashlib.sha256).hexdigest()
