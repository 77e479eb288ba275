-- An application whose logic is in the database. Each part goes wrong if a COMMIT is less than a real one.
CREATE TABLE accounts (id int PRIMARY KEY, balance int NOT NULL);
INSERT INTO accounts VALUES (1, 0), (2, 0), (3, 0);
CREATE TABLE entries (n int, amount int, day date);
CREATE TABLE audit (n int, actor text);
CREATE TABLE seen (n int, what text);

CREATE FUNCTION lock_account(id int) RETURNS void RETURN pg_advisory_lock(1, id);
CREATE FUNCTION unlock_account(id int) RETURNS bool RETURN pg_advisory_unlock(1, id);
CREATE FUNCTION act_as(actor text) RETURNS text RETURN set_config('bank.actor', actor, true);
CREATE FUNCTION enter_branch(name text) RETURNS text RETURN set_config('bank.branch', name, false);

-- Only a lock makes this safe.
CREATE FUNCTION deposit(account int, amount int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  before int := (SELECT balance FROM accounts WHERE id = account);
BEGIN
  UPDATE accounts SET balance = before + amount WHERE id = account;
END $$;

CREATE FUNCTION book(n int, amount int) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
  CREATE TEMP TABLE IF NOT EXISTS stage (value int) ON COMMIT DROP;
  INSERT INTO stage VALUES (amount);
  INSERT INTO entries SELECT n, value, '03/04/2026 23:00Z'::timestamptz FROM stage;
END $$;

CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO audit VALUES (new.n, nullif(current_setting('bank.actor', true), ''));
  RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER audit AFTER INSERT ON entries INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION audit();

CREATE TABLE visits (n int);
CREATE FUNCTION visit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  IF tg_op = 'INSERT' THEN PERFORM lock_account(3); ELSE PERFORM unlock_account(3); END IF;
  RETURN NULL;
END $$;
CREATE TRIGGER visit AFTER INSERT OR DELETE ON visits FOR EACH ROW EXECUTE FUNCTION visit();
