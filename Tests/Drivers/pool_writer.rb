# Inserts rows through the pool of Active Record, and prints the number of each that was acknowledged (DriverTests).
require "active_record"

$stdout.sync = true
ActiveRecord::Base.establish_connection(ENV.fetch("DATABASE_URL"))
(1..).each do |number|
  sleep 0.05
  ActiveRecord::Base.connection_pool.with_connection do |connection|
    connection.exec_query("insert into notes values ($1, $2)", "insert", [ARGV.fetch(0), number], prepare: true)
  end
  puts number
end
