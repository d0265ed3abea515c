# Sidekiq's producer, and the file that its worker requires. README.md in the parent directory describes their input.

require 'sidekiq'

JOURNAL = File.open(ENV.fetch('JOURNAL'), 'a').tap { |file| file.sync = true }

def record(line)
  JOURNAL.write("#{line.tr("\n", ' ')}\n")
end

Sidekiq.redis =
  if ENV['SENTINEL_PORTS']
    sentinels = ENV['SENTINEL_PORTS'].split(',').map { |port| { host: '127.0.0.1', port: port.to_i } }
    { url: 'redis://mymaster', sentinels: sentinels, role: :master }
  else
    { url: "redis://127.0.0.1:#{ENV.fetch('SERVER_PORT')}" }
  end
Sidekiq.logger.level = Logger::WARN
Sidekiq.error_handlers << ->(error, _context) { record("error #{error.inspect}") }

class Job
  include Sidekiq::Worker

  def perform(number)
    record("ran #{number}")
  end
end

def enqueue(number)
  Job.perform_async(number)
  record("acknowledged #{number} #{Time.now.to_f}")
rescue StandardError => e
  record("error #{e.inspect}")
  sleep 0.02
  retry
end

unless Sidekiq.server?
  $stdin.each_line do |line|
    first, last, rate = line.split.map(&:to_i)
    start = Time.now
    (first...last).each do |number|
      sleep [0, start + ((number - first).to_f / rate) - Time.now].max
      enqueue(number)
    end
  end
end
