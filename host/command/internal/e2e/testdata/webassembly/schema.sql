DROP TABLE IF EXISTS "Post", "User";
DROP TYPE IF EXISTS "Role";
CREATE TYPE "Role" AS ENUM ('USER','ADMIN');
CREATE TABLE "User" (id serial PRIMARY KEY, email text NOT NULL UNIQUE, name text, role "Role" NOT NULL DEFAULT 'USER', balance numeric(12,2) NOT NULL DEFAULT 0, big bigint NOT NULL DEFAULT 0, meta jsonb, blob bytea, tags text[], born timestamp(3));
CREATE TABLE "Post" (id serial PRIMARY KEY, title text NOT NULL, "authorId" int NOT NULL REFERENCES "User" ON DELETE CASCADE);
CREATE INDEX ON "Post" ("authorId");
INSERT INTO "User" (email, name) SELECT i || '@example.test', 'user ' || i FROM generate_series(1,10) i;
INSERT INTO "Post" (title, "authorId") SELECT 'post ' || i, 1 + i % 5 FROM generate_series(1,15) i;
