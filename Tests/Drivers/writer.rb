# Inserts rows through the pg gem, and prints the number of each that was acknowledged (DriverTests).
# As "uri" it also does what an application outside the primary region does: it changes the URL's port with
# URI.parse, and reads from that node's own Postgres.
require "pg"
require "uri"

$stdout.sync = true
name = ARGV.fetch(0)
url = ENV.fetch("DATABASE_URL")
local = URI.parse(url).tap { |parsed| parsed.port = Integer(ENV.fetch("READ_PORT", 5433)) }.to_s if name == "uri"
writer = reader = nil
(1..).each do |number|
  sleep 0.05
  writer ||= PG.connect(url)
  writer.exec_params("insert into notes values ($1, $2)", [name, number])
  (reader ||= PG.connect(local)).exec("select count(*) from notes") if local
  puts number
rescue PG::Error => error
  warn error.message
  writer = reader = nil
end
