-- Keys are now separate for each job, and store the id of the first message.
ALTER TABLE guesthand.keys ADD COLUMN job text NOT NULL DEFAULT '';
ALTER TABLE guesthand.keys ADD COLUMN id text NOT NULL DEFAULT '';
ALTER TABLE guesthand.keys DROP CONSTRAINT keys_pkey;
ALTER TABLE guesthand.keys ADD PRIMARY KEY (queue, job, key);

CREATE OR REPLACE FUNCTION guesthand.remember_key() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    -- A key from before this step has neither job nor id. It holds for all jobs until it expires.
    PERFORM FROM guesthand.keys k
        WHERE k.queue = NEW.queue AND k.job = '' AND k.key = NEW.key AND k.id = '' AND k.expires_at >= now();
    IF FOUND THEN
        RETURN NULL;
    END IF;
    INSERT INTO guesthand.keys AS k (queue, job, key, id, expires_at)
    VALUES (NEW.queue, coalesce(nullif(NEW.job, ''), NEW.headers ->> 'Guesthand-Job', NEW.headers ->> 'ce-type', ''),
        NEW.key, coalesce(nullif(NEW.id, ''), NEW.entry::text), now() + interval '24 hours')
    ON CONFLICT (queue, job, key) DO UPDATE SET id = excluded.id, expires_at = excluded.expires_at WHERE k.expires_at < now();
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    RETURN NEW;
END
$$;
