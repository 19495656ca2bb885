#!/usr/bin/ruby
# The guest book of app.py in Rails. For your own application take FlyReplay, ApplicationRecord and database.yml.
#
# Settings: REGION or FLY_REGION, LISTEN (address:port), NODE (the address of the nearest node), PGUSER, PGPASSWORD and
# PGDATABASE.
require "net/http"
require "rails"
require "action_controller/railtie"
require "active_record/railtie"
require "rack/handler/webrick"

class GuestBook < Rails::Application
  config.root = __dir__
  config.paths["config/database"] = "database.yml"
  config.api_only = true
  config.eager_load = false
  config.hosts.clear
  config.logger = Logger.new($stderr)
  config.log_level = :warn
  config.secret_key_base = SecureRandom.hex(64)
  config.middleware.use ActionDispatch::Cookies
end
ENV["RAILS_ENV"] = Rails.env = "production"
GuestBook.initialize!

class ApplicationRecord < ActiveRecord::Base
  self.abstract_class = true
  connects_to database: { writing: :primary, reading: :replica }
end

# Runs each request on the nearest standby, and has it replayed in the primary's region if it can't be done there.
module FlyReplay
  extend ActiveSupport::Concern
  include ActionController::Cookies

  included { around_action :read_nearby }

  private

  def read_nearby(&action)
    # The header only says where to look: it is no proof of anything.
    return on_primary(&action) if request.headers["Fly-Replay-Src"]

    ActiveRecord::Base.connected_to(role: :reading) { seen_here? ? action.call : replay }
  rescue ActiveRecord::ReadOnlyError
    replay
  rescue ActiveRecord::StatementInvalid => error
    # Rails can't tell every write by its text: a select may call a function that writes.
    error.cause.is_a?(PG::ReadOnlySqlTransaction) ? replay : raise
  end

  def on_primary
    yield
    lsn = ApplicationRecord.connection.select_value("select pg_current_wal_insert_lsn()::text")
    cookies[:seen] = { value: lsn, expires: 10.seconds, httponly: true }
  end

  # Whoever has just written must find it again, also on a standby.
  def seen_here?
    lsn = cookies[:seen]
    return true unless lsn&.match?(%r{\A\h{1,8}/\h{1,8}\z})

    database = ApplicationRecord.connection
    database.select_value("select matriarch.wait_for_lsn(#{database.quote(lsn)}, '2 s')")
  end

  # The region is asked for each time: `matriarch region move` changes it while the application runs.
  def replay
    status = Net::HTTP.start(ENV.fetch("NODE"), 5500, open_timeout: 2, read_timeout: 2) { |node| node.get("/status") }
    response.headers["fly-replay"] = "region=#{JSON.parse(status.body).fetch("primary_region")}"
    head :conflict
  end
end

class Note < ApplicationRecord; end

class NotesController < ActionController::API
  before_action { response.headers["Region"] = ENV["REGION"] || ENV.fetch("FLY_REGION") }
  include FlyReplay

  def index
    render plain: Note.order(:id).pluck(:text).map { |text| "#{text}\n" }.join
  end

  def create
    Note.create!(text: request.raw_post)
    head :created
  end
end

GuestBook.routes.draw do
  get "/" => "notes#index"
  post "/" => "notes#create"
end

host, _, port = ENV.fetch("LISTEN").rpartition(":")
Rack::Handler::WEBrick.run(GuestBook, Host: host, Port: port, AccessLog: [], Logger: Rails.logger)
