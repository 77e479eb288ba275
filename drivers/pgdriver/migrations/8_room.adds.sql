-- A write into a full bucket finds expired values through their index, and deletes only about as many as it needs.
-- The time is in a variable, because no index serves a comparison with clock_timestamp().
CREATE OR REPLACE FUNCTION guesthand.bucket_put(the_bucket text, the_key bytea, the_value bytea, ttl_us bigint,
    max_keys bigint, max_bytes bigint, only_new boolean) RETURNS integer LANGUAGE plpgsql AS $$
DECLARE
    old bigint;
    more_keys bigint;
    more_bytes bigint;
    had guesthand.buckets;
    moment timestamptz;
BEGIN
    PERFORM guesthand.bucket_lock(the_bucket);
    moment := clock_timestamp(); -- the key's own value has not expired by then, or the next line deletes it
    PERFORM guesthand.bucket_expire(the_bucket, the_key);
    SELECT octet_length(v.key) + octet_length(v.value) INTO old
        FROM guesthand.bucket_values v WHERE v.bucket = the_bucket AND v.key = the_key;
    IF old IS NOT NULL AND only_new THEN
        RETURN 0;
    END IF;
    more_keys := CASE WHEN old IS NULL THEN 1 ELSE 0 END;
    more_bytes := octet_length(the_key) + octet_length(the_value) - coalesce(old, 0);
    LOOP
        SELECT * INTO had FROM guesthand.buckets b WHERE b.bucket = the_bucket;
        EXIT WHEN (max_keys <= 0 OR more_keys <= 0 OR had.keys + more_keys <= max_keys)
            AND (max_bytes <= 0 OR more_bytes <= 0 OR had.bytes + more_bytes <= max_bytes);
        -- OFFSET keeps the planner from reading the whole bucket through the primary key.
        WITH gone AS (
            DELETE FROM guesthand.bucket_values v WHERE v.ctid = ANY (ARRAY(
                SELECT place FROM (
                    SELECT ctid AS place, bucket FROM guesthand.bucket_values
                    WHERE expires_at <= moment ORDER BY expires_at OFFSET 0
                ) AS expired WHERE expired.bucket = the_bucket LIMIT 256
            ))
            RETURNING octet_length(v.key) + octet_length(v.value) AS size
        ), total AS (
            SELECT count(*) AS keys, sum(size) AS bytes FROM gone
        )
        UPDATE guesthand.buckets b SET keys = b.keys - t.keys, bytes = b.bytes - t.bytes
        FROM total t WHERE b.bucket = the_bucket AND t.keys > 0;
        IF NOT FOUND THEN
            RETURN -1;
        END IF;
    END LOOP;
    INSERT INTO guesthand.bucket_values AS v (bucket, key, value, expires_at)
    VALUES (the_bucket, the_key, the_value,
        CASE WHEN ttl_us > 0 THEN clock_timestamp() + ttl_us * interval '1 microsecond' END)
    ON CONFLICT (bucket, key) DO UPDATE SET value = excluded.value, expires_at = excluded.expires_at;
    UPDATE guesthand.buckets b SET keys = b.keys + more_keys, bytes = b.bytes + more_bytes WHERE b.bucket = the_bucket;
    RETURN 1;
END
$$;
