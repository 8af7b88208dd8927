require "sidekiq"

class Note
  include Sidekiq::Worker

  def perform(number)
    File.write(ENV["DONE"], "#{number}\n", mode: "a")
  end
end

Integer(ENV["JOBS"]).times { |number| Note.perform_async(number) } unless Sidekiq.server?
