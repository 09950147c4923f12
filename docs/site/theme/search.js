// The site's search box. The Go package cmd/weir/manual computes the scores, and this file evaluates a query as its Search does.
'use strict';

/** @typedef {{page: string, anchor: string, title: string, text: string}} Section */

/**
 * Set by search-index.js, which is loaded when the search is first used. The scores are by term, then by position in sections.
 * @type {{sections: Section[], scores: Record<string, Record<number, number>>, stopWords: string[], suffixes: string[]}}
 */
var searchIndex;

const siteRoot = new URL('.', /** @type {HTMLScriptElement} */ (document.currentScript).src);
const maxResults = 20;
const excerptLength = 180;

/** @param {string} text */
function splitWords(text) {
  return text.toLowerCase().replace(/['’]/g, '').split(/\W+/).filter((word) => word && !searchIndex.stopWords.includes(word));
}

/** @param {string} word */
function stem(word) {
  if (/ss$|tus$|^https$|_/.test(word)) return word;
  const suffix = searchIndex.suffixes.find((s) => word.endsWith(s) && word.length - s.length >= 3);
  return suffix ? word.slice(0, -suffix.length).replace(/([gmnpt])\1$/, '$1') : word;
}

/** @param {string} word */
function exactTerm(word) {
  return `=${word === 'https' ? word : word.replace(/ies$/, 'y').replace(/s$/, '')}`;
}

/**
 * Returns the sections that have at least half of the words, alone or joined with a neighbor, the best first.
 * @param {string[]} words
 */
function findMatches(words) {
  const joined = words.slice(1).map((word, i) => words[i] + word);
  const matches = searchIndex.sections.flatMap((section, n) => {
    const termScore = (/** @type {string} */ term) => searchIndex.scores[term]?.[n] ?? 0;
    const wordScore = (/** @type {string} */ word) => 2 * termScore(stem(word)) + termScore(exactTerm(word));
    const singles = words.map(wordScore);
    const pairs = joined.map(wordScore);
    const found = words.filter((_, i) => singles[i] || pairs[i - 1] || pairs[i]).length;
    const score = found * found * [...singles, ...pairs].reduce((sum, part) => sum + part, 0);
    const hasAll = found === words.length;
    const exact = words.length === 1 ? Math.min(termScore(exactTerm(words[0])), 1) : 0;
    return score > 0 && 2 * found >= words.length ? [{ section, hasAll, exact, score }] : [];
  });
  return matches.sort((a, b) => b.exact - a.exact || b.score - a.score);
}

/**
 * Returns the best section of each page.
 * @param {string[]} words
 */
function findSections(words) {
  let matches = findMatches(words);
  if (!matches.some((match) => match.hasAll)) {
    const completed = findMatches(words.map(completeWord));
    if (completed.some((match) => match.hasAll)) matches = completed;
  }
  const ranked = matches.map((match) => match.section);
  return ranked.filter((section) => section === ranked.find((other) => other.page === section.page));
}

/**
 * Returns the most frequent word that starts with a prefix, such as one that the reader is still typing.
 * @param {string} prefix
 */
function completeWord(prefix) {
  const pattern = new RegExp(`\\b${prefix}\\w*`, 'g');
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const { title, text } of searchIndex.sections) {
    for (const word of `${title} ${text}`.toLowerCase().match(pattern) ?? []) counts.set(word, (counts.get(word) ?? 0) + 1);
  }
  const [best] = [...counts].sort((a, b) => b[1] - a[1] || (a[0] < b[0] ? -1 : 1));
  return best ? best[0] : prefix;
}

/**
 * @param {string} tag
 * @param {...(Node | string)} children
 */
function createElement(tag, ...children) {
  const element = document.createElement(tag);
  element.append(...children);
  return element;
}

/**
 * Returns a link to a section, with the text around the first match.
 * @param {Section} section
 * @param {string[]} words
 */
function renderResult({ page, anchor, title, text }, words) {
  const pattern = new RegExp(`\\b((?:${words.map(stem).join('|')})\\w*)`, 'i');
  const highlight = (/** @type {string} */ s) => s.split(pattern).map((part, i) => (i % 2 ? createElement('mark', part) : part));
  const start = pattern.test(title) ? 0 : text.lastIndexOf(' ', text.search(pattern) - excerptLength / 3) + 1;
  const end = text.indexOf(' ', start + excerptLength);
  const excerpt = (start > 0 ? '… ' : '') + (end < 0 ? text.slice(start) : `${text.slice(start, end)} …`);
  const link = createElement('a',
    createElement('small', page.split('/')[0]), createElement('b', ...highlight(title)), createElement('p', ...highlight(excerpt)));
  link.setAttribute('href', new URL(`${page.replace(/README$/, 'index')}.html#${anchor}`, siteRoot).href);
  return link;
}

/** @param {string} query */
function renderResults(query) {
  if (!query.trim()) return [];
  if (!searchIndex) return [createElement('p', 'Loading the index…')];
  const words = splitWords(query);
  const links = findSections(words).slice(0, maxResults).map((section) => renderResult(section, words));
  return links.length > 0 ? links : [createElement('p', 'No page matches. Try fewer or other words.')];
}

function addSearchBox() {
  const input = Object.assign(document.createElement('input'), { type: 'search', placeholder: 'Search', ariaLabel: 'Search the manual' });
  const results = Object.assign(createElement('div'), { id: 'search-results', ariaLive: 'polite' });
  const form = Object.assign(createElement('form', input, results), { id: 'search-box', role: 'search' });
  const indexScript = Object.assign(createElement('script'), { src: new URL('search-index.js', siteRoot).href });
  const hideResults = () => results.replaceChildren();
  const showResults = () => {
    if (!indexScript.isConnected) document.head.append(indexScript);
    results.replaceChildren(...renderResults(input.value));
    results.scrollTop = 0;
  };
  indexScript.addEventListener('load', showResults);
  input.addEventListener('focus', showResults);
  input.addEventListener('input', showResults);
  form.addEventListener('submit', (event) => {
    event.preventDefault();
    results.querySelector('a')?.click();
  });
  form.addEventListener('keydown', (event) => {
    if (event.key === 'Escape') hideResults();
    if (event.key !== 'ArrowDown' && event.key !== 'ArrowUp') return;
    event.preventDefault();
    const stops = [input, ...results.querySelectorAll('a')];
    stops[stops.findIndex((e) => e === event.target) + (event.key === 'ArrowDown' ? 1 : -1)]?.focus();
  });
  document.addEventListener('click', (event) => {
    if (event.target !== input) hideResults();
  });
  document.addEventListener('keydown', (event) => {
    if (event.key !== '/' || event.target === input) return;
    event.preventDefault();
    input.focus();
  });
  document.querySelector('.md-header__inner')?.append(form);
}

addSearchBox();
