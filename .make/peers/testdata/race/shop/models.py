from django.db import models


class Stamped(models.Model):
    created = models.DateTimeField(auto_now_add=True)
    updated = models.DateTimeField(auto_now=True)

    class Meta:
        abstract = True


class Named(Stamped):
    name = models.CharField(max_length=200)

    class Meta:
        abstract = True


class Country(Named):
    code = models.CharField(max_length=2)


class Currency(Named):
    rate = models.DecimalField(max_digits=10, decimal_places=2)


class TaxRate(Named):
    country = models.ForeignKey(Country, models.CASCADE)
    percent = models.DecimalField(max_digits=10, decimal_places=2)


class Customer(Named):
    email = models.EmailField(unique=True)
    language = models.CharField(max_length=8, default="en")
    preferences = models.JSONField(default=dict)


class Address(Stamped):
    customer = models.ForeignKey(Customer, models.CASCADE)
    country = models.ForeignKey(Country, models.CASCADE)
    street = models.CharField(max_length=200)
    city = models.CharField(max_length=100)


class Brand(Named):
    site = models.URLField()


class Category(Named):
    parent = models.ForeignKey("self", models.CASCADE, null=True)


class Tag(Named):
    slug = models.SlugField()


class Supplier(Named):
    country = models.ForeignKey(Country, models.CASCADE)


class Product(Named):
    brand = models.ForeignKey(Brand, models.CASCADE)
    category = models.ForeignKey(Category, models.CASCADE)
    supplier = models.ForeignKey(Supplier, models.CASCADE)
    tags = models.ManyToManyField(Tag)


class Variant(Named):
    product = models.ForeignKey(Product, models.CASCADE)
    attributes = models.JSONField(default=dict)


class Price(Stamped):
    variant = models.ForeignKey(Variant, models.CASCADE)
    currency = models.ForeignKey(Currency, models.CASCADE)
    amount = models.DecimalField(max_digits=10, decimal_places=2)


class Warehouse(Named):
    country = models.ForeignKey(Country, models.CASCADE)


class Stock(Stamped):
    warehouse = models.ForeignKey(Warehouse, models.CASCADE)
    variant = models.ForeignKey(Variant, models.CASCADE)
    count = models.IntegerField()


class Coupon(Named):
    percent = models.DecimalField(max_digits=10, decimal_places=2)
    expires = models.DateTimeField(null=True)


class Cart(Stamped):
    customer = models.ForeignKey(Customer, models.CASCADE)


class CartLine(Stamped):
    cart = models.ForeignKey(Cart, models.CASCADE)
    variant = models.ForeignKey(Variant, models.CASCADE)
    count = models.IntegerField()


class Order(Stamped):
    customer = models.ForeignKey(Customer, models.CASCADE)
    address = models.ForeignKey(Address, models.CASCADE)
    coupon = models.ForeignKey(Coupon, models.SET_NULL, null=True)
    status = models.CharField(max_length=10, choices=[("open", "Open"), ("sent", "Sent")], default="open")


class Item(models.Model):
    order = models.ForeignKey(Order, models.CASCADE, related_name="items")
    name = models.TextField()
    cents = models.IntegerField()

    class Meta:
        managed = False  # the race creates the table
        db_table = "items"


class Receipt(models.Model):
    order = models.ForeignKey(Order, models.CASCADE)
    total = models.IntegerField()

    class Meta:
        managed = False  # the race creates the table
        db_table = "receipts"


class PaymentMethod(Named):
    active = models.BooleanField(default=True)


class Payment(Stamped):
    order = models.ForeignKey(Order, models.CASCADE, related_name="payments")
    method = models.ForeignKey(PaymentMethod, models.CASCADE)
    amount = models.DecimalField(max_digits=10, decimal_places=2)


class Refund(Stamped):
    payment = models.ForeignKey(Payment, models.CASCADE)
    amount = models.DecimalField(max_digits=10, decimal_places=2)


class Carrier(Named):
    site = models.URLField()


class Shipment(Stamped):
    order = models.ForeignKey(Order, models.CASCADE)
    carrier = models.ForeignKey(Carrier, models.CASCADE)
    delivered = models.DateTimeField(null=True)


class Review(Stamped):
    product = models.ForeignKey(Product, models.CASCADE)
    customer = models.ForeignKey(Customer, models.CASCADE)
    text = models.TextField()


class Wishlist(Named):
    customer = models.ForeignKey(Customer, models.CASCADE)
    products = models.ManyToManyField(Product)


class Ticket(Named):
    order = models.ForeignKey(Order, models.CASCADE)
    closed = models.DateTimeField(null=True)


class Reply(Stamped):
    ticket = models.ForeignKey(Ticket, models.CASCADE)
    text = models.TextField()


class Event(Stamped):
    customer = models.ForeignKey(Customer, models.CASCADE)
    kind = models.CharField(max_length=20)
    data = models.JSONField(default=dict)
