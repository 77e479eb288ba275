class Order:
    id: str

    def __init__(self, fields):
        self.id = fields["id"]
