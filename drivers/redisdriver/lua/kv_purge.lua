-- Deletes expired values. ARGV: 1 how many at most. Returns how many there were.
return purge(tonumber(ARGV[1]))
