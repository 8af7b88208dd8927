require "sidekiq"
require "./manual"

def note(name, number) = File.write(name, "#{number}\n", mode: "a")

class Job
  include Sidekiq::Worker

  def perform(number) = note("done", number)
end

unless Sidekiq.server?
  (0..).each do |number|
    break if File.exist?("enough")
    begin
      Job.perform_async(number)
      note("accepted", number)
    rescue Redis::BaseError => error
      puts error.inspect
    end
    sleep 0.05
  end
end
