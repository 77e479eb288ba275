CREATE TABLE products (id integer PRIMARY KEY, name text NOT NULL);
INSERT INTO products VALUES (7, 'grüner 茶');
CREATE TABLE orders (ref text PRIMARY KEY, doc jsonb, tags text[], total numeric, at timestamptz, note text, data bytea);
