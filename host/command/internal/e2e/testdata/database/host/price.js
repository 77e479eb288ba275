// Looks up a price and writes an order. Tests replace the discount.
const discount = 0;

export default function (message) {
  const { product, quantity } = message.json();
  const { rows } = guesthand.sql`SELECT price FROM products WHERE name = ${product}`;
  const price = rows[0].price - (product === "tea" && quantity >= 10 ? discount : 0);
  guesthand.sql`INSERT INTO orders (product, total) VALUES (${product}, ${price * quantity})`;
}
