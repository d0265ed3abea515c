"""Scrapy with scrapy-redis: the duplicate filter is a set, the scheduler a sorted set, the items a list."""

import scrapy
from scrapy.crawler import CrawlerProcess

from harness import connect, serve, url, website
from protocol import expect

PATHS = [f"/{number}" for number in range(10)]
SETTINGS = {
    "REDIS_URL": url(),
    "DUPEFILTER_CLASS": "scrapy_redis.dupefilter.RFPDupeFilter",
    "SCHEDULER": "scrapy_redis.scheduler.Scheduler",
    "SCHEDULER_PERSIST": True,
    "ITEM_PIPELINES": {"scrapy_redis.pipelines.RedisPipeline": 1},
    "TELNETCONSOLE_ENABLED": False,
    "LOG_LEVEL": "ERROR",
}


class Spider(scrapy.Spider):
    name = "site"

    def parse(self, response):
        yield {"url": response.url}
        yield from response.follow_all(css="a")


def pages_that_all_link_to_each_other_are_crawled_once():
    links = "".join(f'<a href="{path}">page</a>' for path in PATHS)
    with website(lambda _: links) as (site, requested):
        process = CrawlerProcess(SETTINGS)
        process.crawl(Spider, start_urls=[site])
        process.start(install_signal_handlers=False)
    expect(sorted(requested), ["/", *PATHS])
    redis = connect()
    expect(redis.scard("site:dupefilter"), len(PATHS))
    expect(redis.llen("site:items"), len(requested))
    return len(requested) * len(PATHS)


serve(pages_that_all_link_to_each_other_are_crawled_once)
