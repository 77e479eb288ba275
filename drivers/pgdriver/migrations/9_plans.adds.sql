-- These functions read the same rows whatever the statistics say. Each finds its rows by the primary key, and hides the
-- condition on expires_at from the planner, which could otherwise choose the index of expiry and read all of it.

-- The trigger runs in the producer's session, which keeps the plan that it made when the table was small. The settings
-- last only as long as the function runs.
CREATE OR REPLACE FUNCTION guesthand.remember_key() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_indexscan = on AS $$
BEGIN
    -- A key from before step 2 has neither job nor id. It holds for all jobs until it expires.
    PERFORM FROM guesthand.keys k
        WHERE k.queue = NEW.queue AND k.job = '' AND k.key = NEW.key AND (k.id = '' AND k.expires_at >= now()) IS TRUE;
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

-- In PL/pgSQL, the server plans the statement once for a session, and not for each write.
CREATE OR REPLACE FUNCTION guesthand.bucket_expire(the_bucket text, the_key bytea) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    gone_keys bigint;
    gone_bytes bigint;
BEGIN
    WITH gone AS (
        DELETE FROM guesthand.bucket_values v
        WHERE v.bucket = the_bucket AND coalesce(v.expires_at <= clock_timestamp(), false)
            AND v.key BETWEEN coalesce(the_key, '') AND coalesce(the_key, decode(repeat('ff', 257), 'hex'))
        RETURNING octet_length(v.key) + octet_length(v.value) AS size
    )
    SELECT count(*), sum(size) INTO gone_keys, gone_bytes FROM gone;
    IF gone_keys > 0 THEN
        UPDATE guesthand.buckets b SET keys = b.keys - gone_keys, bytes = b.bytes - gone_bytes WHERE b.bucket = the_bucket;
    END IF;
END
$$;

-- The row of a cleared bucket is deleted, and that can happen between any two of these statements.
CREATE OR REPLACE FUNCTION guesthand.bucket_lock(the_bucket text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    LOOP
        PERFORM FROM guesthand.buckets b WHERE b.bucket = the_bucket FOR UPDATE;
        EXIT WHEN FOUND;
        INSERT INTO guesthand.buckets (bucket) VALUES (the_bucket) ON CONFLICT (bucket) DO NOTHING;
    END LOOP;
END
$$;
