// How evenly the picture moves: `node frames.mjs [SECONDS]`. Nine nodes, and more than 400 messages under way.
import { until, visit } from '../../suites/www/visit.mjs';

const seconds = Number(process.argv[2] ?? 60);

const measure = (ms) =>
  new Promise((resolve) => {
    const frames = [];
    const work = [];
    const end = performance.now() + ms;
    new PerformanceObserver((list) => { for (const { duration } of list.getEntries()) work.push(duration); }).observe({ type: 'longtask' });
    let last = performance.now();
    requestAnimationFrame(function next() {
      const now = performance.now();
      frames.push(now - last);
      last = now;
      if (now < end) requestAnimationFrame(next);
      else resolve({ frames: frames.slice(1), longTasks: work.length });
    });
  });

await visit(async (page) => {
  await page.evaluate(async () => {
    await window.trilith.begin({ nodes: 9, seed: 7 });
    await window.trilith.act('delay 600');
    await window.trilith.act('load 400 2000 uniform 20 16');
  });
  await until('messages are under way', async () => (await page.evaluate(() => window.trilith.frame().packets)) > 400);
  const { frames, longTasks } = await page.evaluate(measure, seconds * 1000);
  const sorted = frames.sort((one, other) => one - other);
  const at = (share) => sorted[Math.min(sorted.length - 1, Math.floor(share * sorted.length))].toFixed(1);
  const underWay = await page.evaluate(() => window.trilith.frame().packets);
  console.log(`${frames.length} frames in ${seconds} s, ${underWay} messages in flight at the end`);
  console.log(`frame time: median ${at(0.5)} ms, p95 ${at(0.95)} ms, worst ${at(1)} ms; tasks longer than 50 ms: ${longTasks}`);
}, { hasFullFrameRate: true });
